// Records as they are written. What cannot be shown in time is counted, and left out.
import { useEffect, useState } from "preact/hooks";
import { asFailure, type Failure, isAbort, stream } from "../api/client.ts";
import type { FetchResponse } from "../api/proto.ts";
import type { Row } from "./record.ts";

export interface Tail {
  rows: Row[];
  /** Records that came, and those that were passed over because too many came. */
  seen: number;
  passed: bigint;
  error?: Failure;
}

const MOST_ROWS = 1_000;
const MOST_BEHIND = 5_000n;
const REDRAWN_MS = 200;

export function behind(answer: Pick<FetchResponse, "highWatermark" | "nextOffset">): bigint {
  return BigInt(answer.highWatermark) - BigInt(answer.nextOffset);
}

/** The newest first, and no more than can be looked at. */
export function withNewest(rows: Row[], answer: FetchResponse): Row[] {
  const news = answer.records.map((record) => ({ partition: answer.partition, record })).reverse();
  return [...news, ...rows].slice(0, MOST_ROWS);
}

async function follow(topic: string, partitions: number[], signal: AbortSignal, tail: Tail): Promise<void> {
  const request = { topic, latest: {}, partitions: partitions.map((partition) => ({ partition })), cutToBytes: 4_096 };
  while (!signal.aborted) {
    for await (const answer of stream("Fetch", request, signal)) {
      tail.rows = withNewest(tail.rows, answer);
      tail.seen += answer.records.length;
      if (behind(answer) > MOST_BEHIND) {
        // From the end again: what one looks at is to be now.
        tail.passed += behind(answer);
        break;
      }
    }
  }
}

/** Follows the end of partitions (none: all) while the tab is seen. `key` changes: anew; null: not at all. */
export function useTail(key: string | null, topic: string, partitions: number[]): Tail {
  const [shown, show] = useState<Tail>({ rows: [], seen: 0, passed: 0n });
  useEffect(() => {
    if (key === null) return;
    const tail: Tail = { rows: [], seen: 0, passed: 0n };
    let running: AbortController | undefined;
    const begin = (): void => {
      const mine = new AbortController();
      running = mine;
      follow(topic, partitions, mine.signal, tail).catch((error) => {
        if (!isAbort(error) && running === mine) tail.error = asFailure(error);
      });
    };
    const seen = (): void => {
      if (document.hidden) running?.abort();
      else begin();
    };
    show({ ...tail });
    if (!document.hidden) begin();
    const redraw = setInterval(() => {
      show((before) => (before.rows === tail.rows && before.error === tail.error ? before : { ...tail }));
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
