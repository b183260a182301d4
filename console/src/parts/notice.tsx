import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Failure } from "../api/client.ts";
import type { PollState } from "../api/poll.ts";
import { asSentence, duration } from "../lib/format.ts";
import { Icon } from "./state.tsx";
import { Prose, Text } from "./text.tsx";

/** An error message, with a retry button if one applies. */
export function Trouble({ what, error, again }: { what: string; error: Failure; again?: () => void }) {
  return (
    <div class="trouble" role="alert">
      <Icon tone="bad" />
      <p>
        <b>{what}.</b> <Text of={error.message} />
      </p>
      {again && (
        <button type="button" onClick={again}>
          Retry
        </button>
      )}
    </div>
  );
}

/** The time elapsed since a moment, updated live. */
function useAge(since: number): number {
  const [now, tick] = useState(Date.now());
  useEffect(() => {
    const timer = setInterval(() => document.hidden || tick(Date.now()), 1_000);
    return () => clearInterval(timer);
  }, []);
  return Math.max(0, now - since) / 1_000;
}

function Stale({ since, error }: { since: number; error: Failure }) {
  const age = useAge(since);
  return (
    <p class={error.isSilence ? "stale silent" : "stale"}>
      <Icon tone="warn" />
      <span>
        Last updated {duration(Math.max(1, age))} ago. <Text of={error.message} />.
      </span>
    </p>
  );
}

/** Shows a query's result. After a failure it shows the last result with its age, or else only the error. */
export function QueryResult<T>({
  of,
  what,
  children,
}: {
  of: PollState<T>;
  what: string;
  children: (data: T) => ComponentChildren;
}) {
  if (of.data === undefined) {
    if (of.error) return <Trouble what={`${what} could not be loaded`} error={of.error} again={of.again} />;
    return <p class="loading">Loading…</p>;
  }
  return (
    <>
      {of.error && <Stale since={of.at} error={of.error} />}
      {children(of.data)}
    </>
  );
}

/** Lists the brokers that are missing from a partial result. */
export function Missing({ of, what }: { of: string[]; what: string }) {
  if (of.length === 0) return null;
  return (
    <div class="stale" role="status">
      <Icon tone="warn" />
      <span>
        {what} are incomplete:{" "}
        {of.map((reason, at) => (
          <>
            {at > 0 && "; "}
            <Text of={reason} />
          </>
        ))}
      </span>
    </div>
  );
}

/** What the broker warns of. It writes them as the command line prints them, without a capital and a full stop. */
export function Warnings({ of }: { of: string[] }) {
  return (
    <>
      {of.map((warning) => (
        <p key={warning} class="stale" role="status">
          <Icon tone="warn" />
          <span>
            <Prose of={asSentence(warning)} />
          </span>
        </p>
      ))}
    </>
  );
}

/** An empty state that suggests the next step. */
export function Empty({ title, children }: { title: string; children?: ComponentChildren }) {
  return (
    <div class="empty">
      <h2>{title}</h2>
      {children}
    </div>
  );
}

/** A command to copy. */
export function Command({ children }: { children: string }) {
  const [copied, set] = useState("Copy");
  return (
    <div class="command">
      <code>{children}</code>
      <button type="button" onClick={() => copy(children).then((done) => set(done ? "Copied" : "Press Ctrl-C"))}>
        {copied}
      </button>
    </div>
  );
}

/** Browsers allow clipboard access only over HTTPS or on localhost. */
export async function copy(text: string): Promise<boolean> {
  try {
    await navigator.clipboard.writeText(text);
    return true;
  } catch {
    const area = document.createElement("textarea");
    area.value = text;
    (document.querySelector("dialog[open]") ?? document.body).append(area);
    area.select();
    const done = document.execCommand("copy");
    area.remove();
    return done;
  }
}
