// User preferences in the browser's storage. If storage is blocked, they last until the page is closed.
import { useEffect, useState } from "preact/hooks";

export interface Preferences {
  theme: "system" | "light" | "dark";
  keys: "on" | "off";
  zone: "local" | "utc";
}

const now: Preferences = { theme: "system", keys: "on", zone: "local" };
const watchers = new Set<() => void>();

function recall(): void {
  try {
    const theme = localStorage.getItem("ottla.theme");
    if (theme === "light" || theme === "dark") now.theme = theme;
    if (localStorage.getItem("ottla.keys") === "off") now.keys = "off";
    if (localStorage.getItem("ottla.zone") === "utc") now.zone = "utc";
  } catch {
    // Keep the defaults.
  }
}
recall();

export function setPreferences<Name extends keyof Preferences>(name: Name, value: Preferences[Name]): void {
  now[name] = value;
  try {
    localStorage.setItem(`ottla.${name}`, value);
  } catch {
    // The preferences then last until the page is closed.
  }
  if (now.theme === "system") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = now.theme;
  for (const announce of watchers) announce();
}

export function preferences(): Readonly<Preferences> {
  return now;
}

export function usePreferences(): Readonly<Preferences> {
  const [, again] = useState(0);
  useEffect(() => {
    const announce = (): void => again((times) => times + 1);
    watchers.add(announce);
    return () => void watchers.delete(announce);
  }, []);
  return now;
}
