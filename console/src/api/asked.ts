// What several pages ask for, under one key each.
import { call, get } from "./client.ts";
import { type Known, usePoll } from "./poll.ts";
import type {
  DescribeClusterResponse,
  DescribeHealthResponse,
  ListGroupsResponse,
  ListTopicsResponse,
  TopicDescription,
} from "./proto.ts";

/** Who one is here, and whether writing is allowed at all. */
export interface Session {
  user: string | null;
  access: "read" | "full";
  login: string;
  version: string;
  brokerId: number;
  clusterId: string;
}

export const useSession = (): Known<Session> => usePoll("session", (signal) => get("api/session", signal), 60_000);

/** More often than all else: a leader that dies is to be named while one looks. */
export const useHealth = (): Known<DescribeHealthResponse> =>
  usePoll("health", (signal) => call("DescribeHealth", {}, { signal }), 2_000);

export const useCluster = (): Known<DescribeClusterResponse> =>
  usePoll("cluster", (signal) => call("DescribeCluster", {}, { signal }));

export const useTopics = (): Known<ListTopicsResponse> =>
  usePoll("topics", (signal) => call("ListTopics", { includeInternal: true, includeFigures: true }, { signal }));

export const useGroups = (): Known<ListGroupsResponse> =>
  usePoll("groups", (signal) => call("ListGroups", {}, { signal }));

export function useTopic(name: string): Known<TopicDescription | undefined> {
  return usePoll(`topic/${name}`, async (signal) => {
    const { topics } = await call("DescribeTopics", { names: [name] }, { signal });
    return topics[0];
  });
}
