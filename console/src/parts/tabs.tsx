import { to } from "../lib/route.ts";

interface TabsProps {
  /** The tab labels, by the last segment of their URL. */
  names: Record<string, string>;
  open: string;
  path: string[];
}

/** The tabs of a page, each with its own URL. */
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
