// Strangers' text: what cannot be seen, or changes how its neighbours are read, is written out.

export interface Mark {
  /** As it is written in most languages: `\u202E`. */
  escape: string;
}

// Control characters, marks of direction, characters without a width, and halves of pairs. Joiners are wanted between
// letters of other scripts and in emoji, and are written out after ASCII alone.
const UNSEEN =
  // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what is looked for
  /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u00ad\u061c\u180e\u200b\u200e\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]|(?<=^|[\u0000-\u007f])[\u200c\u200d]|[\u{e0000}-\u{e007f}]|\p{Surrogate}/gu;

const SHORT: Record<string, string> = { "\0": "\\0", "\n": "\\n", "\r": "\\r", "\t": "\\t", "\u001b": "\\e" };

function escapeOf(character: string): string {
  const code = character.codePointAt(0) ?? 0;
  const digits = code.toString(16).toUpperCase();
  return SHORT[character] ?? (code > 0xffff ? `\\u{${digits}}` : `\\u${digits.padStart(4, "0")}`);
}

/** The text in parts: as it is, and marks for what cannot be seen. Lines and tabs stay what they are. */
export function parts(text: string): (string | Mark)[] {
  const found: (string | Mark)[] = [];
  let from = 0;
  for (const match of text.matchAll(UNSEEN)) {
    if (match.index > from) found.push(text.slice(from, match.index));
    found.push({ escape: escapeOf(match[0]) });
    from = match.index + match[0].length;
  }
  if (from < text.length) found.push(text.slice(from));
  return found;
}

/** The same as one text, for titles and labels, which have no parts. */
export function plain(text: string): string {
  return parts(text)
    .map((part) => (typeof part === "string" ? part : part.escape))
    .join("");
}

/** On one line. */
export function oneLine(text: string): string {
  return text.replace(/\s*[\r\n]\s*/g, " ");
}
