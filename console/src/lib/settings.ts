// What a browser remembers of its user's wishes. Storage may be forbidden: then they last as long as the page.
import { useEffect, useState } from "preact/hooks";

export interface Wishes {
  theme: "system" | "light" | "dark";
  keys: "on" | "off";
}

const now: Wishes = { theme: "system", keys: "on" };
const watchers = new Set<() => void>();

function recall(): void {
  try {
    const theme = localStorage.getItem("ottla.theme");
    if (theme === "light" || theme === "dark") now.theme = theme;
    if (localStorage.getItem("ottla.keys") === "off") now.keys = "off";
  } catch {
    // As it is.
  }
}
recall();

export function wish<Name extends keyof Wishes>(name: Name, value: Wishes[Name]): void {
  now[name] = value;
  try {
    localStorage.setItem(`ottla.${name}`, value);
  } catch {
    // As long as the page.
  }
  if (now.theme === "system") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = now.theme;
  for (const tell of watchers) tell();
}

export function wishes(): Readonly<Wishes> {
  return now;
}

export function useWishes(): Readonly<Wishes> {
  const [, again] = useState(0);
  useEffect(() => {
    const tell = (): void => again((times) => times + 1);
    watchers.add(tell);
    return () => void watchers.delete(tell);
  }, []);
  return now;
}
