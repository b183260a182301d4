// A page's whole state is in the URL fragment, such as `#/topics/orders/records?from=oldest`.
import { useEffect, useState } from "preact/hooks";

export type Query = Record<string, string | undefined>;

export interface Route {
  path: string[];
  query: Query;
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export function parse(hash: string): Route {
  const [path = "", query = ""] = hash.replace(/^#?\/?/, "").split("?", 2);
  return {
    path: path.split("/").filter(Boolean).map(decoded),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

/** Builds a page's URL. Empty values in `query` are omitted. */
export function to(path: (string | number)[], query: Query = {}): string {
  const wanted = Object.entries(query).filter((pair): pair is [string, string] => Boolean(pair[1]));
  const search = new URLSearchParams(wanted).toString();
  return `#/${path.map((part) => encodeURIComponent(part)).join("/")}${search && `?${search}`}`;
}

/** The page of one record, beside the records that follow it. */
export const toRecord = (topic: string, partition: number, offset: string): string =>
  to(["topics", topic, "records", partition, offset], { from: "offset", at: offset, p: String(partition) });

export function go(address: string): void {
  location.hash = address;
}

/** Changes the query in a new history entry, so that the back button returns to the previous search. */
export function advance(change: Query): void {
  const { path, query } = parse(location.hash);
  go(to(path, { ...query, ...change }));
}

/** Changes the query without adding a history entry, for text that is being typed. */
export function refine(change: Query): void {
  const { path, query } = parse(location.hash);
  const address = to(path, { ...query, ...change });
  if (address === location.hash) return;
  history.replaceState(null, "", address);
  dispatchEvent(new HashChangeEvent("hashchange"));
}

export function useRoute(): Route {
  const [route, set] = useState(() => parse(location.hash));
  useEffect(() => {
    const changed = (): void => set(parse(location.hash));
    addEventListener("hashchange", changed);
    return () => removeEventListener("hashchange", changed);
  }, []);
  return route;
}
