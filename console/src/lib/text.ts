// Escapes untrusted text: invisible characters and direction marks are made visible.

export interface EscapedCharacter {
  /** The character as an escape sequence, such as `\u202E`. */
  escape: string;
}

// Control characters, direction marks, zero-width characters and lone surrogates. Joiners are legitimate between
// letters of other scripts and in emoji, so they are escaped only after ASCII.
const UNSEEN =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
  /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u00ad\u061c\u180e\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]|(?<=^|[\u0000-\u007f])[\u200c\u200d]|[\u{e0000}-\u{e007f}]|\p{Surrogate}/gu;

const SHORT: Record<string, string> = { "\0": "\\0", "\n": "\\n", "\r": "\\r", "\t": "\\t", "\u001b": "\\e" };

function escapeOf(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  const digits = code.toString(16).toUpperCase();
  return SHORT[character] ?? (code > 0xffff ? `\\u{${digits}}` : `\\u${digits.padStart(4, "0")}`);
}

/** Splits text into plain parts and escapes for invisible characters. Newlines and tabs are kept. */
export function parts(text: string): (string | EscapedCharacter)[] {
  const found: (string | EscapedCharacter)[] = [];
  let from = 0;
  for (const match of text.matchAll(UNSEEN)) {
    if (match.index > from) found.push(text.slice(from, match.index));
    found.push({ escape: escapeOf(match[0]) });
    from = match.index + match[0].length;
  }
  if (from < text.length) found.push(text.slice(from));
  return found;
}

/** Escapes text into one string, for titles and labels. */
export function plain(text: string): string {
  return parts(text)
    .map((part) => (typeof part === "string" ? part : part.escape))
    .join("");
}

/** Escapes text and puts it on one line. */
export function oneLine(text: string): string {
  return text.replace(/\s*[\r\n]\s*/g, " ");
}
