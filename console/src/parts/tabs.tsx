import { to } from "../lib/route.ts";

interface TabsProps {
  /** Their words, by the last part of their address. */
  names: Record<string, string>;
  open: string;
  path: string[];
}

/** Parts of a page, each with its own address. */
export function Tabs({ names, open, path }: TabsProps) {
  return (
    <nav class="tabs" aria-label="Parts of this page">
      {Object.entries(names).map(([key, name]) => (
        <a key={key} href={to([...path, key])} aria-current={key === open ? "page" : undefined}>
          {name}
        </a>
      ))}
    </nav>
  );
}
