// Formatted and highlighted JSON, whose objects and arrays can be collapsed.
import type { ComponentChild } from "preact";
import { useMemo, useState } from "preact/hooks";
import { inChosenZone, type Times } from "../lib/decode.ts";
import { layOut } from "../lib/json.ts";
import { plain } from "../lib/text.ts";
import { Text } from "./text.tsx";

/** The limits for syntax highlighting, which needs one DOM element per token. */
const MAX_TOKENS = 20_000;
const MAX_HIGHLIGHTED = 256 * 1024;

export function Json({ text, times }: { text: string; times?: Times | undefined }) {
  const [collapsed, collapse] = useState<number[]>([]);
  const pieces = useMemo(() => (text.length > MAX_HIGHLIGHTED ? undefined : layOut(text)), [text]);
  if (!pieces) return <Text of={text} />;
  if (pieces.length > MAX_TOKENS) return <Text of={pieces.map((piece) => piece.text).join("")} />;
  // The nesting depth inside a collapsed object or array.
  let hidden = 0;
  let numbers = 0;
  const shown = pieces.map(({ kind, text: piece }, at): ComponentChild => {
    const opens = piece === "{" || piece === "[";
    const date = kind === "number" ? times?.[numbers++] : undefined;
    if (hidden > 0) {
      hidden += Number(opens) - Number(piece === "}" || piece === "]");
      return hidden === 0 && piece;
    }
    const key = pieces[at - 2]?.kind === "key" ? (pieces[at - 2]?.text.slice(1, -1) ?? "") : "";
    if (opens && at > 0 && pieces[at + 1]?.text.startsWith("\n")) {
      const isCollapsed = collapsed.includes(at);
      hidden = Number(isCollapsed);
      const toggle = (): void => collapse(isCollapsed ? collapsed.filter((each) => each !== at) : [...collapsed, at]);
      return (
        <button
          key={at}
          type="button"
          class="fold"
          aria-expanded={!isCollapsed}
          aria-label={`Contents of ${plain(key) || "this item"}`}
          onClick={toggle}
        >
          {piece}
        </button>
      );
    }
    if (kind === "mark") return piece;
    return (
      <span key={at} class={`json-${kind}`} data-time={inChosenZone(date)}>
        <Text of={piece} />
      </span>
    );
  });
  return <span>{shown}</span>;
}

const PROTOBUF =
  /(\/\/.*)|("[^"\n]*")|\b(syntax|package|import|option|message|enum|oneof|map|repeated|optional|required|reserved)\b|\b(\d+)\b/;
/** The classes of the text between matches, and of the pattern's groups. */
const PROTOBUF_CLASSES = [undefined, "soft", "json-string", "json-key", "json-number"];

export function Protobuf({ text }: { text: string }) {
  const pieces = text.length > MAX_HIGHLIGHTED ? [text] : text.split(PROTOBUF);
  return (
    <span>
      {pieces.map(
        (piece, at) => piece && <Text key={at} of={piece} class={PROTOBUF_CLASSES[at % PROTOBUF_CLASSES.length]} />,
      )}
    </span>
  );
}
