import { useCluster, useSession } from "../api/asked.ts";
import { type Query, to } from "../lib/route.ts";
import { Configs } from "../parts/configs.tsx";
import { Title } from "../parts/frame.tsx";

/** The configuration of the serving broker. Changes set the cluster default; per-broker values are on its page. */
export function Settings({ query }: { query: Query }) {
  const brokers = useCluster().data?.brokers ?? [];
  const session = useSession().data;
  return (
    <>
      <Title of="Settings" />
      <p class="soft">
        These are the effective settings of broker {session?.brokerId ?? "…"}. A change here sets the cluster-wide
        default, which applies to every broker without its own override.{" "}
        {brokers.map(({ brokerId }, at) => (
          <>
            {at === 0 ? "Per-broker settings: " : ", "}
            <a key={brokerId} href={to(["nodes", brokerId, "settings"])}>
              broker {brokerId}
            </a>
          </>
        ))}
      </p>
      {session && (
        <Configs
          scope="ADMIN_CONFIG_SCOPE_BROKER"
          name={String(session.brokerId)}
          changes={{ scope: "ADMIN_CONFIG_SCOPE_CLUSTER", name: "" }}
          query={query}
        />
      )}
    </>
  );
}
