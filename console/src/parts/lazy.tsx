// Loads the pages that the first one does not need.
import type { ComponentChildren } from "preact";
import { usePoll } from "../api/poll.ts";
import { Trouble } from "./notice.tsx";

export function Lazy({ children }: { children: (pages: typeof import("../other_pages.tsx")) => ComponentChildren }) {
  const { data, error } = usePoll("other pages", () => import("../other_pages.tsx"), Number.POSITIVE_INFINITY);
  if (data) return <>{children(data)}</>;
  // After an upgrade, the broker no longer has this version's files.
  return error ? <Trouble what="The page could not be loaded" error={error} again={() => location.reload()} /> : null;
}
