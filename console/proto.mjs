// Writes src/api/proto.ts: the types of the messages and methods that the pages call, from the .proto files, as
// proto3's JSON mapping has them. With --check, it only fails if that file is out of date.
import { readFile, writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";

const here = fileURLToPath(new URL(".", import.meta.url));
const target = `${here}src/api/proto.ts`;

const SCALARS = {
  bool: "boolean",
  bytes: "string",
  double: "number",
  fixed64: "string",
  int32: "number",
  int64: "string",
  string: "string",
  uint32: "number",
  uint64: "string",
};

/** Words, strings and marks; comments are left out. */
function tokens(text) {
  return text
    .replace(/"[^"]*"|\/\/[^\n]*/g, (found) => (found.startsWith("//") ? "" : '""'))
    .match(/""|[\w.]+|[{}()<>=;,[\]]/g);
}

class Reader {
  constructor(text) {
    this.tokens = tokens(text);
    this.at = 0;
  }
  get more() {
    return this.at < this.tokens.length;
  }
  next() {
    return this.tokens[this.at++];
  }
  peek() {
    return this.tokens[this.at];
  }
  /** Passes over a statement, or over a block in braces. */
  skip() {
    let depth = 0;
    for (;;) {
      const token = this.next();
      if (token === "{") depth++;
      if (token === "}" && --depth === 0) return;
      if (token === ";" && depth === 0) return;
    }
  }
}

function readEnum(reader) {
  const name = reader.next();
  const values = [];
  reader.next();
  while (reader.peek() !== "}") {
    values.push(reader.next());
    reader.skip();
  }
  reader.next();
  return `export type ${name} = ${values.map((value) => `"${value}"`).join(" | ")};\n`;
}

function camel(name) {
  return name.replace(/_(\w)/g, (_, letter) => letter.toUpperCase());
}

function readField(reader, messages, isChoice) {
  let type = reader.next();
  let isOptional = isChoice;
  let isList = false;
  if (type === "optional") {
    isOptional = true;
    type = reader.next();
  } else if (type === "repeated") {
    isList = true;
    type = reader.next();
  }
  let written;
  if (type === "map") {
    for (const _ of ["<", "key", ","]) reader.next();
    const value = reader.next();
    written = `Record<string, ${SCALARS[value] ?? value}>`;
    reader.next();
  } else {
    written = SCALARS[type] ?? type;
    if (isList) written += "[]";
    else if (messages.has(type)) isOptional = true;
  }
  const name = reader.next();
  reader.skip();
  return `  ${camel(name)}${isOptional ? "?" : ""}: ${written};\n`;
}

function readMessage(reader, messages) {
  const name = reader.next();
  let fields = "";
  reader.next();
  while (reader.peek() !== "}") {
    if (reader.peek() === "oneof") {
      reader.next();
      reader.next();
      reader.next();
      while (reader.peek() !== "}") fields += readField(reader, messages, true);
      reader.next();
    } else if (reader.peek() === "reserved") reader.skip();
    else fields += readField(reader, messages, false);
  }
  reader.next();
  return fields === "" ? `export type ${name} = Record<string, never>;\n` : `export interface ${name} {\n${fields}}\n`;
}

function readService(reader) {
  const name = reader.next();
  let methods = "";
  reader.next();
  while (reader.peek() !== "}") {
    reader.next();
    const method = reader.next();
    reader.next();
    let request = reader.next();
    const sendsMany = request === "stream";
    if (sendsMany) request = reader.next();
    for (const _ of [")", "returns", "("]) reader.next();
    let response = reader.next();
    const kind = response === "stream" ? "stream" : "single";
    if (kind === "stream") response = reader.next();
    reader.next();
    reader.skip();
    if (!sendsMany) methods += `  ${method}: { request: ${request}; response: ${response}; kind: "${kind}" };\n`;
  }
  reader.next();
  return `export interface ${name}Methods {\n${methods}}\n`;
}

async function generate() {
  const texts = [];
  for (const name of ["common", "connect", "mirror", "tables", "admin", "records"]) {
    texts.push(await readFile(`${here}../proto/ottla/v1/${name}.proto`, "utf8"));
  }
  const messages = new Set(texts.flatMap((text) => [...text.matchAll(/^message (\w+)/gm)].map((found) => found[1])));
  const parts = [
    "// Written by proto.mjs from proto/ottla/v1. 64-bit integers are strings, `bytes` are base64; a message that is\n// empty may be absent.\n",
  ];
  for (const text of texts) {
    const reader = new Reader(text);
    while (reader.more) {
      const word = reader.next();
      if (word === "message") parts.push(readMessage(reader, messages));
      else if (word === "enum") parts.push(readEnum(reader));
      else if (word === "service") parts.push(readService(reader));
      else reader.skip();
    }
  }
  return parts.join("\n");
}

const generated = await generate();
if (!process.argv.includes("--check")) {
  await writeFile(target, generated);
} else if ((await readFile(target, "utf8")) !== generated) {
  console.error("console/src/api/proto.ts differs from the .proto files; run `npm run build` in console/");
  process.exitCode = 1;
}
