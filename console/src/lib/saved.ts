// The filters and columns that a user keeps for a topic, in the browser's storage.
import { useEffect, useState } from "preact/hooks";
import type { Query } from "./route.ts";
import { SELECTION } from "./wanted.ts";

export interface SavedFilter {
  name: string;
  q: string;
  cols: string;
  /** The search's start, partitions and other parameters, as in its URL. */
  selection: Query;
}

export interface Saved {
  cols: string;
  filters: SavedFilter[];
}

/** The parameters of a search other than its filter. Those that it lacks are empty, so that they replace a URL's. */
export const selectionOf = (query: Query): Query =>
  Object.fromEntries(SELECTION.filter((name) => name !== "q").map((name) => [name, `${query[name] ?? ""}`]));

function read(key: string): Saved {
  try {
    const { cols, filters }: Saved = JSON.parse(localStorage.getItem(key) ?? "");
    return {
      cols: `${cols}`,
      filters: filters.map((each) => ({
        name: `${each.name}`,
        q: `${each.q}`,
        cols: `${each.cols}`,
        selection: selectionOf(each.selection ?? {}),
      })),
    };
  } catch {
    return { cols: "", filters: [] };
  }
}

/** What is saved for a topic, and a function that changes it. That returns false if the browser refuses. */
export function useSaved(topic: string): [Saved, (change: Partial<Saved>) => boolean] {
  const key = `ottla.topic.${topic}`;
  const [saved, set] = useState(() => read(key));
  // Another tab's filters must not be overwritten.
  useEffect(() => {
    const reload = (): void => set(read(key));
    addEventListener("storage", reload);
    return () => removeEventListener("storage", reload);
  }, [key]);
  const save = (change: Partial<Saved>): boolean => {
    try {
      localStorage.setItem(key, JSON.stringify({ ...saved, ...change }));
      set(read(key));
      return true;
    } catch {
      return false;
    }
  };
  return [saved, save];
}
