// Written by console/build.mjs: the pages' files, each with its path below the broker's address.
&[
    ConsoleFile {
        path: "console/app-EEXSBUOO.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("app-EEXSBUOO.js"),
    },
    ConsoleFile {
        path: "console/chunk-PF5F55A7.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-PF5F55A7.js"),
    },
    ConsoleFile {
        path: "console/chunk-UGOFDBLD.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-UGOFDBLD.js"),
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
        path: "console/lag_chart-WJGIDUT4.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("lag_chart-WJGIDUT4.js"),
    },
    ConsoleFile {
        path: "console/licences.txt",
        media_type: "text/plain; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("licences.txt"),
    },
    ConsoleFile {
        path: "console/other_pages-J623LFDP.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("other_pages-J623LFDP.js"),
    },
    ConsoleFile {
        path: "console/start.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("start.js"),
    },
    ConsoleFile {
        path: "console/style-ZF5ZBYPO.css",
        media_type: "text/css; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("style-ZF5ZBYPO.css"),
    },
]
