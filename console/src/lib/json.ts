// Formats JSON without parsing its numbers, so that none is rounded.

export interface JsonToken {
  kind: "key" | "string" | "number" | "word" | "mark";
  text: string;
}

const TOKEN = /\s*("(?:[^"\\]|\\.)*"|-?[0-9][0-9.eE+-]*|true|false|null|[{}[\],:])/gy;

/** The tokens of JSON text, up to the first thing that is not one. */
export const tokens = (text: string): string[] => Array.from(text.matchAll(TOKEN), (match) => match[1] ?? "");

export function isJson(text: string): boolean {
  if (!/^\s*[[{"]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** The maximum indentation depth, so that deeply nested JSON stays small. */
const DEEPEST = 40;

/** Pretty-prints valid JSON with two spaces per level. */
export function layOut(text: string): JsonToken[] {
  const pieces: JsonToken[] = [];
  let depth = 0;
  const line = (): void => {
    pieces.push({ kind: "mark", text: `\n${"  ".repeat(Math.min(depth, DEEPEST))}` });
  };
  let opened = false;
  for (const token of tokens(text)) {
    const closes = token === "}" || token === "]";
    if (closes) depth--;
    if (opened !== closes) line();
    opened = token === "{" || token === "[";
    if (opened) depth++;
    if (token === ":") {
      const key = pieces.at(-1);
      if (key) key.kind = "key";
      pieces.push({ kind: "mark", text: ": " });
    } else pieces.push({ kind: kindOf(token), text: token });
    if (token === ",") line();
  }
  return pieces;
}

function kindOf(token: string): JsonToken["kind"] {
  if (token.startsWith('"')) return "string";
  if (/^[-0-9]/.test(token)) return "number";
  return /^[a-z]/.test(token) ? "word" : "mark";
}
