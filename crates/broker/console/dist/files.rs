// Written by console/build.mjs: the pages' files, each with its path below the broker's address.
&[
    ConsoleFile {
        path: "console/app-DFMPYMN2.js",
        media_type: "text/javascript; charset=utf-8",
        caching: Caching::Forever,
        content: include_bytes!("app-DFMPYMN2.js"),
    },
    ConsoleFile {
        path: "console/chunk-FDTFSI6J.js",
        media_type: "text/javascript; charset=utf-8",
        caching: Caching::Forever,
        content: include_bytes!("chunk-FDTFSI6J.js"),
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
        path: "console/lag_chart-3V37VXJA.js",
        media_type: "text/javascript; charset=utf-8",
        caching: Caching::Forever,
        content: include_bytes!("lag_chart-3V37VXJA.js"),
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
