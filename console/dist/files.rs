// Written by console/build.mjs: the pages' files, each with its path below the broker's address.
&[
    ConsoleFile {
        path: "console/app-NT46W5PS.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("app-NT46W5PS.js"),
    },
    ConsoleFile {
        path: "console/chunk-HZA3DBNM.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-HZA3DBNM.js"),
    },
    ConsoleFile {
        path: "console/chunk-LRVFBV4F.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-LRVFBV4F.js"),
    },
    ConsoleFile {
        path: "console/chunk-Q4ZQE4TT.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-Q4ZQE4TT.js"),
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
        path: "console/lag_chart-I3FXZHY6.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("lag_chart-I3FXZHY6.js"),
    },
    ConsoleFile {
        path: "console/licences.txt",
        media_type: "text/plain; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("licences.txt"),
    },
    ConsoleFile {
        path: "console/other_pages-5PYBCNKH.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("other_pages-5PYBCNKH.js"),
    },
    ConsoleFile {
        path: "console/start-SC7YG4PX.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("start-SC7YG4PX.js"),
    },
    ConsoleFile {
        path: "console/start.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("start.js"),
    },
    ConsoleFile {
        path: "console/style-B6U6ZR4N.css",
        media_type: "text/css; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("style-B6U6ZR4N.css"),
    },
]
