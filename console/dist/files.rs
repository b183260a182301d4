// Written by console/build.mjs: the pages' files, each with its path below the broker's address.
&[
    ConsoleFile {
        path: "console/app-UUBKE2P4.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("app-UUBKE2P4.js"),
    },
    ConsoleFile {
        path: "console/chunk-OK3SY36I.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-OK3SY36I.js"),
    },
    ConsoleFile {
        path: "console/icon.svg",
        media_type: "image/svg+xml",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("icon.svg"),
    },
    ConsoleFile {
        path: "",
        media_type: "text/html; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("index.html"),
    },
    ConsoleFile {
        path: "console/lag_chart-FP56SMZO.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("lag_chart-FP56SMZO.js"),
    },
    ConsoleFile {
        path: "console/licences.txt",
        media_type: "text/plain; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("licences.txt"),
    },
    ConsoleFile {
        path: "console/start.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("start.js"),
    },
    ConsoleFile {
        path: "console/style-HJXC7S52.css",
        media_type: "text/css; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("style-HJXC7S52.css"),
    },
]
