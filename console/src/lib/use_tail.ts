// Follows new records live. After a burst, the broker skips ahead to the newest ones.
import { useEffect, useState } from "preact/hooks";
import { type ApiRequest, asFailure, type Failure, isAbort, stream } from "../api/client.ts";
import type { FetchResponse } from "../api/proto.ts";
import { signedIn } from "../api/transport.ts";
import type { Row } from "./record.ts";

export interface Tail {
  rows: Row[];
  /** The number of received records, and of the offsets that the broker has skipped. */
  seen: number;
  passed: bigint;
  /** Guesses that the filter has a mistake. */
  hints?: string[];
  error?: Failure;
}

const MAX_ROWS = 1_000;
const REDRAWN_MS = 200;

/** Keeps the newest records first, up to the display limit. */
export function withNewest(rows: Row[], topic: string, response: Pick<FetchResponse, "partition" | "records">): Row[] {
  if (response.records.length === 0) return rows;
  const news = response.records.map((record) => ({ topic, partition: response.partition, record })).reverse();
  return [...news, ...rows].slice(0, MAX_ROWS);
}

async function follow(request: ApiRequest<"Fetch">, signal: AbortSignal, tail: Tail): Promise<void> {
  for await (const response of signedIn?.follow(request, signal) ?? stream("Fetch", request, signal)) {
    tail.rows = withNewest(tail.rows, request.topic ?? "", response);
    tail.hints ??= response.filterHints;
    tail.seen += response.records.length;
    tail.passed += BigInt(response.skippedOffsets);
  }
  throw new Error("The broker has ended the stream");
}

/** Follows a selection while the tab is visible, or always with a filter. A new `key` restarts it; null stops it. */
export function useTail(key: string | null, topic: string, selection: ApiRequest<"Find">): Tail {
  const { filter = "", partitionList = "", includeUncommitted } = selection;
  const [shown, show] = useState<Tail>({ rows: [], seen: 0, passed: 0n });
  useEffect(() => {
    if (key === null) return;
    const tail: Tail = { rows: [], seen: 0, passed: 0n };
    let running: AbortController | undefined;
    const begin = (): void => {
      const mine = new AbortController();
      running = mine;
      const isolation = includeUncommitted ? "READ_UNCOMMITTED" : "READ_COMMITTED";
      const request = {
        topic,
        latest: {},
        partitionList,
        filter,
        isolation,
        cutToBytes: 4_096,
        decode: true,
        newestRecords: MAX_ROWS,
      } as const;
      follow(request, mine.signal, tail).catch((error) => {
        if (!isAbort(error) && running === mine) tail.error = asFailure(error);
      });
    };
    const seen = (): void => {
      // Someone who waits for a match is often in another tab when it arrives.
      if (filter) return;
      if (document.hidden) running?.abort();
      else begin();
    };
    show({ ...tail });
    if (filter || !document.hidden) begin();
    const redraw = setInterval(() => {
      show((before) =>
        before.rows === tail.rows && before.error === tail.error && before.hints === tail.hints ? before : { ...tail },
      );
    }, REDRAWN_MS);
    document.addEventListener("visibilitychange", seen);
    return () => {
      clearInterval(redraw);
      document.removeEventListener("visibilitychange", seen);
      running?.abort();
    };
  }, [key]);
  return shown;
}
