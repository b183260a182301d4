// A status line at the bottom of the page that announces completed actions, also to screen readers.
import { useEffect, useState } from "preact/hooks";
import { Icon } from "./state.tsx";
import { Text } from "./text.tsx";

let announce: (text: string) => void = () => undefined;

export function say(text: string): void {
  announce(text);
}

export function StatusLine() {
  const [text, set] = useState("");
  useEffect(() => {
    announce = set;
  }, []);
  useEffect(() => {
    if (!text) return;
    const timer = setTimeout(() => set(""), 6_000);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <div class="said" role="status">
      {text && (
        <p>
          <Icon tone="ok" />
          <Text of={text} />
        </p>
      )}
    </div>
  );
}
