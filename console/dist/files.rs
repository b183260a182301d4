// Written by console/build.mjs: the pages' files, each with its path below the broker's address.
&[
    ConsoleFile {
        path: "console/app-XC4EIVTJ.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("app-XC4EIVTJ.js"),
    },
    ConsoleFile {
        path: "console/chunk-GAX4IVD4.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-GAX4IVD4.js"),
    },
    ConsoleFile {
        path: "console/chunk-LEXGEGFB.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-LEXGEGFB.js"),
    },
    ConsoleFile {
        path: "console/chunk-XZ3HRCDJ.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("chunk-XZ3HRCDJ.js"),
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
        path: "console/lag_chart-G7ZKL4WH.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("lag_chart-G7ZKL4WH.js"),
    },
    ConsoleFile {
        path: "console/licences.txt",
        media_type: "text/plain; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("licences.txt"),
    },
    ConsoleFile {
        path: "console/other_pages-64JAAEPA.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("other_pages-64JAAEPA.js"),
    },
    ConsoleFile {
        path: "console/start-L3ZXTTVZ.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("start-L3ZXTTVZ.js"),
    },
    ConsoleFile {
        path: "console/start.js",
        media_type: "text/javascript; charset=utf-8",
        caching: CachePolicy::Revalidate,
        content: include_bytes!("start.js"),
    },
    ConsoleFile {
        path: "console/style-DLFI3WRY.css",
        media_type: "text/css; charset=utf-8",
        caching: CachePolicy::Forever,
        content: include_bytes!("style-DLFI3WRY.css"),
    },
]
