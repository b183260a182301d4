// Written by console/build.mjs: the pages' files, each with its path below the broker's address.
&[
    ConsoleFile {
        path: "console/app-3FGJP4ZU.js",
        media_type: "text/javascript; charset=utf-8",
        caching: Caching::Forever,
        content: include_bytes!("app-3FGJP4ZU.js"),
    },
    ConsoleFile {
        path: "console/chunk-5YF5XTBZ.js",
        media_type: "text/javascript; charset=utf-8",
        caching: Caching::Forever,
        content: include_bytes!("chunk-5YF5XTBZ.js"),
    },
    ConsoleFile {
        path: "console/icon.svg",
        media_type: "image/svg+xml",
        caching: Caching::AskEachTime,
        content: include_bytes!("icon.svg"),
    },
    ConsoleFile {
        path: "",
        media_type: "text/html; charset=utf-8",
        caching: Caching::AskEachTime,
        content: include_bytes!("index.html"),
    },
    ConsoleFile {
        path: "console/lag_chart-TBKBE5RQ.js",
        media_type: "text/javascript; charset=utf-8",
        caching: Caching::Forever,
        content: include_bytes!("lag_chart-TBKBE5RQ.js"),
    },
    ConsoleFile {
        path: "console/licences.txt",
        media_type: "text/plain; charset=utf-8",
        caching: Caching::AskEachTime,
        content: include_bytes!("licences.txt"),
    },
    ConsoleFile {
        path: "console/start.js",
        media_type: "text/javascript; charset=utf-8",
        caching: Caching::AskEachTime,
        content: include_bytes!("start.js"),
    },
    ConsoleFile {
        path: "console/style-HJXC7S52.css",
        media_type: "text/css; charset=utf-8",
        caching: Caching::Forever,
        content: include_bytes!("style-HJXC7S52.css"),
    },
]
