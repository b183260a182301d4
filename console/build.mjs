// Builds the pages into dist/, which is committed: `cargo build` embeds it and needs no Node.js.
//
//   npm run build              writes dist/
//   npm run build -- --check   fails where dist/ is not what the sources make
import { mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";

const here = fileURLToPath(new URL(".", import.meta.url));
const dist = `${here}dist/`;

const MEDIA_TYPES = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".css": "text/css; charset=utf-8",
  ".svg": "image/svg+xml",
  ".txt": "text/plain; charset=utf-8",
};

const common = {
  absWorkingDir: here,
  bundle: true,
  minify: true,
  write: false,
  outdir: "dist",
  target: "es2022",
  legalComments: "none",
  logLevel: "warning",
};

/** What the page needs first, and what is loaded later, by names that change with their content. */
async function bundles() {
  const app = await build({
    ...common,
    entryPoints: { app: "src/main.tsx", style: "src/style/index.css" },
    format: "esm",
    splitting: true,
    jsx: "automatic",
    jsxImportSource: "preact",
    entryNames: "[name]-[hash]",
    chunkNames: "[name]-[hash]",
    metafile: true,
  });
  const files = new Map(app.outputFiles.map((file) => [basename(file.path), file.text]));
  const named = (start, end) => [...files.keys()].find((name) => name.startsWith(start) && name.endsWith(end));
  const names = { app: named("app-", ".js"), style: named("style-", ".css") };
  const start = await build({
    ...common,
    entryPoints: { start: "src/start.ts" },
    format: "iife",
    define: { APP: JSON.stringify(`./${names.app}`) },
  });
  files.set("start.js", start.outputFiles[0].text);
  // What the app imports at once is asked for with it, not after it.
  const imports = app.metafile.outputs[`dist/${names.app}`].imports.filter(({ kind }) => kind === "import-statement");
  const first = [names.app, ...imports.map(({ path }) => basename(path)).sort()];
  const page = await readFile(`${here}src/index.html`, "utf8");
  const preloads = first.map((name) => `<link rel="modulepreload" href="console/${name}">`).join("\n");
  files.set("index.html", page.replace("PRELOADS", preloads).replace("STYLE", names.style));
  files.set("icon.svg", await readFile(`${here}src/icon.svg`, "utf8"));
  files.set("licences.txt", await licences());
  return files;
}

/** The notices that the licences of what is bundled ask for. */
async function licences() {
  const parts = [];
  for (const path of ["diff/LICENSE", "oauth4webapi/LICENSE.md", "preact/LICENSE", "uplot/LICENSE"]) {
    parts.push(`${path.split("/")[0]}\n\n${await readFile(`${here}node_modules/${path}`, "utf8")}`);
  }
  return parts.join("\n\n");
}

/** A list for the broker to include: a file that is missing does not compile. */
function rustList(files) {
  const items = [...files.keys()].sort().map((name) => {
    const path = name === "index.html" ? "" : `console/${name}`;
    const caching = /-[A-Z0-9]{8}\./.test(name) ? "Forever" : "Revalidate";
    return `    ConsoleFile {
        path: "${path}",
        media_type: "${MEDIA_TYPES[name.slice(name.lastIndexOf("."))]}",
        caching: CachePolicy::${caching},
        content: include_bytes!("${name}"),
    },
`;
  });
  return `// Written by console/build.mjs: the pages' files, each with its path below the broker's address.\n&[\n${items.join("")}]\n`;
}

const basename = (path) => path.slice(path.lastIndexOf("/") + 1);

async function written() {
  const files = new Map();
  for (const name of await readdir(dist).catch(() => [])) files.set(name, await readFile(dist + name, "utf8"));
  return files;
}

const files = await bundles();
files.set("files.rs", rustList(files));
const before = await written();
const changed = [...new Set([...files.keys(), ...before.keys()])].filter(
  (name) => files.get(name) !== before.get(name),
);
if (process.argv.includes("--check")) {
  if (changed.length > 0) {
    console.error(`dist/ is not what the sources make: ${changed.join(", ")}. Run: npm run build`);
    process.exit(1);
  }
} else {
  // What is no longer named goes last: somebody may be compiling the list.
  await mkdir(dist, { recursive: true });
  for (const name of changed) if (files.has(name)) await writeFile(dist + name, files.get(name));
  for (const name of changed) if (!files.has(name)) await rm(dist + name);
  for (const [name, text] of [...files].sort()) {
    if (name !== "files.rs") console.log(`${String(gzipSync(text).length).padStart(7)} bytes gzip  ${name}`);
  }
}
