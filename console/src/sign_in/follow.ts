// A live stream that outlasts its access token, without missing or repeating a record.
import { type ApiRequest, call, stream, TokenExpired } from "../api/client.ts";
import type { FetchResponse } from "../api/proto.ts";
import { parseRanges } from "../lib/format.ts";

async function partitionsOf(
  { topic = "", partitionList }: ApiRequest<"Fetch">,
  signal: AbortSignal,
): Promise<number[]> {
  if (partitionList) return parseRanges(partitionList) ?? [];
  const { topics } = await call("DescribeTopics", { names: [topic] }, { signal });
  return topics[0]?.partitions.map(({ partition }) => partition) ?? [];
}

/** `request` must start at the latest offsets. */
export async function* follow(request: ApiRequest<"Fetch">, signal: AbortSignal): AsyncGenerator<FetchResponse> {
  // A stream does not report the position of a partition that has no new records.
  const queries = (await partitionsOf(request, signal)).map((partition) => ({
    topic: request.topic ?? "",
    partition,
    latest: {},
    readCommitted: request.isolation === "READ_COMMITTED",
  }));
  const { answers } = await call("AdminListOffsets", { queries }, { signal, timeoutMs: 60_000 });
  const positions = new Map(answers.map(({ partition, offset }) => [partition, offset]));
  const resumed = (partition: number) => {
    if (!positions.has(partition)) return { partition, earliest: {} };
    // A partition that had no leader has no offset, and starts at its end again.
    const offset = positions.get(partition);
    return { partition, ...(offset && { offset }) };
  };
  let next = request;
  for (;;) {
    try {
      for await (const response of stream("Fetch", next, signal)) {
        positions.set(response.partition, response.nextOffset);
        yield response;
      }
      return;
    } catch (error) {
      if (!(error instanceof TokenExpired)) throw error;
    }
    next = { ...request, partitionList: "", partitions: (await partitionsOf(request, signal)).map(resumed) };
  }
}
