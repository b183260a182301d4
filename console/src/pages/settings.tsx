import { useCluster, useSession } from "../api/asked.ts";
import { type Query, to } from "../lib/route.ts";
import { Configs } from "../parts/configs.tsx";
import { Title } from "../parts/frame.tsx";

/** The cluster-wide defaults. A broker's own values are on its page. */
export function Settings({ query }: { query: Query }) {
  const brokers = useCluster().data?.brokers ?? [];
  const session = useSession().data;
  return (
    <>
      <Title of="Settings" />
      <p class="soft">
        These values apply to every broker without its own override. Values from a configuration file are those of
        broker {session?.brokerId ?? "…"}.{" "}
        {brokers.map(({ brokerId }, at) => (
          <>
            {at === 0 ? "Per-broker settings: " : ", "}
            <a key={brokerId} href={to(["nodes", brokerId, "settings"])}>
              broker {brokerId}
            </a>
          </>
        ))}
      </p>
      <Configs scope="ADMIN_CONFIG_SCOPE_CLUSTER" name="" query={query} />
    </>
  );
}
