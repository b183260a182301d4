// The frame around every page: navigation, cluster health and the current user.

import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { useCluster, useHealth, useSession } from "../api/asked.ts";
import type { Failure } from "../api/client.ts";
import { usePermissionsError } from "../api/permissions.ts";
import { signedIn } from "../api/transport.ts";
import { clock } from "../lib/format.ts";
import { to } from "../lib/route.ts";
import { plain } from "../lib/text.ts";
import { Bar } from "./bar.tsx";
import { Keys } from "./keys.tsx";
import { StatusLine } from "./said.tsx";
import { Icon, toneOf } from "./state.tsx";
import { Text } from "./text.tsx";

/** A health banner for pages other than the overview, shown only while there is a problem. */
function Health({ isOverview }: { isOverview: boolean }) {
  const { data, error: healthError, at } = useHealth();
  const permissionsError = usePermissionsError();
  const error = data ? healthError : (healthError ?? permissionsError);
  const others = useOthers();
  // The identity provider may not accept the other brokers as redirect addresses.
  if (error?.isSilence) return <Unreachable error={error} since={at} others={signedIn ? [] : others} />;
  const isWorthSaying = data && !healthError && data.level !== "OK" && !isOverview;
  return (
    <div role="status">
      {isWorthSaying && (
        <a class={`alarm ${toneOf(data.level)}`} href={to([])}>
          <Icon tone={toneOf(data.level)} />
          <Text of={data.summary} />
        </a>
      )}
    </div>
  );
}

interface Other {
  id: number;
  address: string | undefined;
}

/** The other brokers that serve the console. They are loaded early, because this broker may go down. */
function useOthers(): Other[] {
  const known = useCluster();
  return (known.data?.brokers ?? [])
    .filter((broker) => !broker.fenced)
    .map((broker) => ({ id: broker.brokerId, address: clientAddress(broker.listeners) }))
    .filter(({ address }) => address && address !== location.host);
}

function Unreachable({ error, since, others }: { error: Failure; since: number; others: Other[] }) {
  return (
    <div class="alarm bad unreachable" role="alert">
      <Icon tone="bad" />
      <span>
        <Text of={error.message} />. This page is no longer updated
        {since > 0 && `, and shows the state of ${clock(new Date(since))}`}. {others.length > 0 && "Open this page on "}
        {others.map(({ id, address }, at) => (
          <>
            {at > 0 && ", "}
            <a href={`${location.protocol}//${address}/${location.hash}`}>broker {id}</a>
          </>
        ))}
      </span>
    </div>
  );
}

export function clientAddress(listeners: Record<string, string>): string | undefined {
  const names = Object.keys(listeners).filter((name) => !/^(INTERNAL|CONTROLLER|REPLICATION)$/.test(name));
  const isSecure = location.protocol === "https:";
  return listeners[names.find((name) => /SSL/.test(name) === isSecure) ?? names[0] ?? ""];
}

export function Frame({ here, children }: { here: string; children: ComponentChildren }) {
  return (
    <>
      <Bar here={here} />
      <Health isOverview={here === ""} />
      <main id="main">{children}</main>
      <StatusLine />
      <Keys />
    </>
  );
}

interface TitleProps {
  /** The title, which may contain untrusted text. */
  of: string;
  /** The parent page. */
  up?: { name: string; path: string[] };
  children?: ComponentChildren;
}

/** The page's heading. It takes the focus after navigation, so that screen readers start there. */
export function Title({ of, up, children }: TitleProps) {
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    if (hasComeFromAnother) {
      heading.current?.focus({ preventScroll: true });
      scrollTo(0, 0);
    }
    hasComeFromAnother = true;
  }, []);
  const cluster = useSession().data?.clusterName;
  useEffect(() => {
    document.title = plain([of, cluster, "Ottla"].filter(Boolean).join(" · "));
  }, [of, cluster]);
  return (
    <div class="title">
      <h1 ref={heading} tabIndex={-1}>
        {up && (
          <a class="up" href={to(up.path)}>
            {up.name}
          </a>
        )}
        <Text of={of} />
      </h1>
      {children && <div class="actions">{children}</div>}
    </div>
  );
}

let hasComeFromAnother = false;
