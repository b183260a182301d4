// A search that can be stopped and gone on with. It rests while the tab is hidden.
import { useEffect, useRef, useState } from "preact/hooks";
import { asFailure, type Failure, isAbort, type Question, stream } from "../api/client.ts";
import type { SearchProgress } from "../api/proto.ts";
import type { Row } from "./record.ts";

export interface Found {
  rows: Row[];
  /** Of the whole search, however often it was gone on with. */
  progress?: SearchProgress;
  isRunning: boolean;
  error?: Failure;
}

export interface Search extends Found {
  stop: () => void;
  goOn: () => void;
}

const NOTHING: Found = { rows: [], isRunning: false };

/** The last search is kept, for those who look at something else and come back. */
let last: { key: string; found: Found } | undefined;

/** What a part has found, behind what the parts before it have. */
export function joined(before: Found, progress: SearchProgress, rows: Row[]): Found {
  const start = before.progress;
  if (!start) return { rows, progress, isRunning: true };
  return {
    rows: [...before.rows, ...rows],
    progress: {
      ...progress,
      scanned: String(BigInt(start.scanned) + BigInt(progress.scanned)),
      scannedBytes: String(BigInt(start.scannedBytes) + BigInt(progress.scannedBytes)),
      found: String(BigInt(start.found) + BigInt(progress.found)),
      unreadableBatches: String(BigInt(start.unreadableBatches) + BigInt(progress.unreadableBatches)),
      total: String(BigInt(start.scanned) + BigInt(progress.total)),
    },
    isRunning: true,
  };
}

/** Runs `request` anew whenever `key` changes; null: there is nothing to look for. */
export function useSearch(key: string, request: Question<"Search"> | null): Search {
  const [found, set] = useState<Found>(NOTHING);
  const running = useRef<AbortController | undefined>(undefined);
  const latest = useRef(found);
  const keep = (next: Found): void => {
    latest.current = next;
    last = { key, found: { ...next, isRunning: false } };
    set(next);
  };

  const run = async (before: Found): Promise<void> => {
    if (!request) return;
    const mine = new AbortController();
    running.current?.abort();
    running.current = mine;
    keep({ rows: before.rows, ...(before.progress && { progress: before.progress }), isRunning: true });
    const ranges = before.progress?.remaining;
    const rows: Row[] = [];
    try {
      for await (const answer of stream("Search", { ...request, ...(ranges && { ranges }) }, mine.signal)) {
        if (running.current !== mine) return;
        for (const { partition, record } of answer.records) if (record) rows.push({ partition, record });
        if (answer.progress) keep(joined(before, answer.progress, [...rows]));
      }
      if (running.current === mine) keep({ ...latest.current, isRunning: false });
    } catch (error) {
      if (running.current !== mine) return;
      keep({ ...latest.current, isRunning: false, ...(!isAbort(error) && { error: asFailure(error) }) });
    }
  };

  const goOn = (): void => void run(latest.current);
  const stop = (): void => running.current?.abort();

  useEffect(() => {
    if (request === null) set(NOTHING);
    else if (request.filter && last?.key === key) keep(last.found);
    else void run(NOTHING);
    let rests = false;
    const seen = (): void => {
      if (document.hidden) {
        rests = latest.current.isRunning;
        stop();
      } else if (rests) goOn();
    };
    document.addEventListener("visibilitychange", seen);
    return () => {
      document.removeEventListener("visibilitychange", seen);
      running.current?.abort();
      running.current = undefined;
    };
  }, [key]);
  return { ...found, stop, goOn };
}
