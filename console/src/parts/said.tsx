// One line at the foot of the page that says what was done, to eyes and screen readers.
import { useEffect, useState } from "preact/hooks";
import { Icon } from "./state.tsx";
import { Text } from "./text.tsx";

let tell: (text: string) => void = () => undefined;

export function say(text: string): void {
  tell(text);
}

export function Said() {
  const [text, set] = useState("");
  useEffect(() => {
    tell = set;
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
