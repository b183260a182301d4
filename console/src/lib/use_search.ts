// A record search that can be stopped and resumed. It pauses while the tab is hidden. Its results are never cached.
import { useEffect, useRef, useState } from "preact/hooks";
import { type ApiRequest, asFailure, type Failure, isAbort, stream, TokenExpired } from "../api/client.ts";
import type { FindProgress, RecordCounts } from "../api/proto.ts";
import type { Row } from "./record.ts";

export interface SearchResults {
  rows: Row[];
  /** The total for the whole search, across resumptions. */
  progress?: FindProgress;
  counts?: RecordCounts | undefined;
  /** When the search began. It does not cover later records. */
  startedAt: number;
  isRunning: boolean;
  error?: Failure;
}

export interface Search extends SearchResults {
  stop: () => void;
  goOn: () => void;
}

const NOTHING: SearchResults = { rows: [], startedAt: 0, isRunning: false };

/** The progress of a search that was continued after `start`. */
export function joined(start: FindProgress | undefined, next: FindProgress): FindProgress {
  if (!start) return next;
  const sum = (one: string, other: string): string => String(BigInt(one) + BigInt(other));
  return {
    ...next,
    scanned: sum(start.scanned, next.scanned),
    scannedBytes: sum(start.scannedBytes, next.scannedBytes),
    found: sum(start.found, next.found),
    total: sum(start.scanned, next.total),
    omissions: [...new Set([...start.omissions, ...next.omissions])],
    notes: [...new Set([...start.notes, ...next.notes])],
    topics: start.topics,
  };
}

/** The request that continues a search after `progress`. */
export function continued(request: ApiRequest<"Find">, progress: FindProgress | undefined): ApiRequest<"Find"> {
  return progress ? { ...request, topics: [], partitionList: "", fromOffset: "", ranges: progress.remaining } : request;
}

/** Restarts `request` whenever `key` changes. A null request means no search. */
export function useSearch(key: string, request: ApiRequest<"Find"> | null): Search {
  const [found, set] = useState({ key, results: NOTHING });
  const running = useRef<AbortController | undefined>(undefined);
  const latest = useRef(NOTHING);
  const keep = (results: SearchResults): void => {
    latest.current = results;
    set({ key, results });
  };

  const run = async (earlier: SearchResults): Promise<void> => {
    if (!request) return;
    const mine = new AbortController();
    running.current?.abort();
    running.current = mine;
    // Counts cannot be added up, and without a remaining range a request would have no topic.
    const continues = !request.countBy && Boolean(earlier.progress?.remaining.length);
    const { error: _, ...before } = continues ? earlier : { ...NOTHING, startedAt: Date.now() };
    keep({ ...before, isRunning: true });
    const rows = [...before.rows];
    try {
      for await (const { records, progress, counts } of stream(
        "Find",
        continued(request, before.progress),
        mine.signal,
      )) {
        if (running.current !== mine) return;
        for (const { topic, partition, record } of records) if (record) rows.push({ topic, partition, record });
        if (progress)
          keep({ ...before, rows: [...rows], progress: joined(before.progress, progress), counts, isRunning: true });
      }
      if (running.current === mine) keep({ ...latest.current, isRunning: false });
    } catch (error) {
      if (running.current !== mine) return;
      const resumes = error instanceof TokenExpired && !request.countBy && latest.current.progress?.remaining.length;
      if (resumes) return run(latest.current);
      keep({ ...latest.current, isRunning: false, ...(!isAbort(error) && { error: asFailure(error) }) });
    }
  };

  const goOn = (): void => void run(latest.current);
  const stop = (): void => running.current?.abort();

  useEffect(() => {
    if (request === null) keep(NOTHING);
    else void run(NOTHING);
    let rests = false;
    const seen = (): void => {
      if (request?.countBy) return;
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
  return { ...(found.key === key ? found.results : NOTHING), stop, goOn };
}
