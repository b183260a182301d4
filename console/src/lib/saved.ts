// The filters and columns that a user keeps for a topic, in the browser's storage.
import { useEffect, useState } from "preact/hooks";

export interface SavedFilter {
  name: string;
  q: string;
  cols: string;
}

export interface Saved {
  cols: string;
  filters: SavedFilter[];
}

function read(key: string): Saved {
  try {
    const { cols, filters }: Saved = JSON.parse(localStorage.getItem(key) ?? "");
    return {
      cols: `${cols}`,
      filters: filters.map((each) => ({ name: `${each.name}`, q: `${each.q}`, cols: `${each.cols}` })),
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
