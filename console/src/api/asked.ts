// Queries that several pages share, each under one cache key.

import { call, get } from "./client.ts";
import { useMay, usePollIf } from "./permissions.ts";
import { type PollState, usePoll } from "./poll.ts";
import type {
  DescribeClusterResponse,
  DescribeHealthResponse,
  ListDeletedTopicsResponse,
  ListGroupLagResponse,
  ListGroupsResponse,
  ListTopicsResponse,
  TopicDescription,
  TopicSummary,
} from "./proto.ts";

/** The current user, and whether the console may make changes. */
export interface Session {
  user: string | null;
  /** The person's name from the login. It decides no rights. */
  displayName?: string | null;
  mechanism?: string | null;
  access: "read" | "full";
  login: string;
  version: string;
  brokerId: number;
  clusterId: string | null;
  /** Empty unless `ottla.console.cluster.name` is set. */
  clusterName: string;
}

export const useSession = (): PollState<Session> => usePoll("session", (signal) => get("api/session", signal), 60_000);

/** Polled most often, so that a failed leader is shown within seconds. */
export const useHealth = (): PollState<DescribeHealthResponse> =>
  usePollIf(useMay()("DESCRIBE", "cluster"), "health", (signal) => call("DescribeHealth", {}, { signal }), 2_000);

export const useCluster = (): PollState<DescribeClusterResponse> =>
  usePollIf(useMay()("DESCRIBE", "cluster"), "cluster", (signal) => call("DescribeCluster", {}, { signal }));

export const useTopics = (): PollState<ListTopicsResponse> =>
  usePoll("topics", (signal) => call("ListTopics", { includeInternal: true, includeFigures: true }, { signal }));

/** The topic's summary, if it is a read-only mirror. */
export const useMirror = (name: string): TopicSummary | undefined =>
  useTopics().data?.topics.find((topic) => topic.name === name && topic.mirrorState);

export const useDeletedTopics = (): PollState<ListDeletedTopicsResponse> =>
  usePoll("topics/deleted", (signal) => call("ListDeletedTopics", {}, { signal }));

export const useGroups = (): PollState<ListGroupsResponse> =>
  usePoll("groups", (signal) => call("ListGroups", {}, { signal }));

export const useGroupLags = (): PollState<ListGroupLagResponse> =>
  usePoll("lags", (signal) => call("ListGroupLag", {}, { signal }));

export function useTopic(name: string): PollState<TopicDescription | undefined> {
  return usePoll(`topic/${name}`, async (signal) => {
    const { topics } = await call("DescribeTopics", { names: [name] }, { signal });
    return topics[0];
  });
}
