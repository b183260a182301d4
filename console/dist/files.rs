// Written by console/build.mjs: the pages' files, each with its path below the broker's address.
&[
    ConsoleFile {
        path: "console/app-CVXQDLIX.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("app-CVXQDLIX.js"),
    },
    ConsoleFile {
        path: "console/chunk-INX62LK3.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-INX62LK3.js"),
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
        path: "console/lag_chart-LAQIDISC.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("lag_chart-LAQIDISC.js"),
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
        path: "console/style-K6RDABOG.css",
        media_type: "text/css; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("style-K6RDABOG.css"),
    },
]
