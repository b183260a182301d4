// Polls queries while a component displays them, and pauses while the tab is hidden.
// Components that use the same key share one result.
import { useEffect, useState } from "preact/hooks";
import { asFailure, type Failure, isAbort } from "./client.ts";

export interface PollState<T> {
  /** The last result. It is kept if a later request fails, unless that shows it to be gone. */
  data?: T;
  /** The time at which the result arrived. */
  at: number;
  /** The error of the last request, if it failed. */
  error?: Failure;
  again: () => void;
}

type Loader<T> = (signal: AbortSignal) => Promise<T>;

/** How long an unused result is cached, so that going back to a page is instant. */
const KEPT_MS = 60_000;

class PolledQuery<T> {
  known: PollState<T>;
  readonly watchers = new Set<() => void>();
  private running: AbortController | undefined;
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    public load: Loader<T>,
    public every: number,
  ) {
    this.known = { at: 0, again: () => void this.ask() };
  }

  /** Sends a request now, and cancels the one in flight. */
  async ask(): Promise<void> {
    this.rest();
    const running = new AbortController();
    this.running = running;
    try {
      const data = await this.load(running.signal);
      if (this.running !== running) return;
      this.known = { data, at: Date.now(), again: this.known.again };
    } catch (error) {
      if (this.running !== running || isAbort(error)) return;
      const failure = asFailure(error);
      this.known = { ...(failure.isGone ? { at: 0, again: this.known.again } : this.known), error: failure };
    }
    this.running = undefined;
    for (const notify of this.watchers) notify();
    this.wait(this.every);
  }

  /** Schedules the next request, if the query has subscribers. */
  wake(): void {
    if (this.running || this.watchers.size === 0 || document.hidden) return;
    if (this.known.at === 0) void this.ask();
    else this.wait(Math.max(0, this.known.at + this.every - Date.now()));
  }

  rest(): void {
    clearTimeout(this.timer);
    this.running?.abort();
    this.running = undefined;
  }

  private wait(ms: number): void {
    clearTimeout(this.timer);
    if (this.watchers.size > 0 && !document.hidden && Number.isFinite(ms)) {
      this.timer = setTimeout(() => void this.ask(), ms);
    }
  }
}

const questions = new Map<string, PolledQuery<unknown>>();

if (typeof document !== "undefined") {
  document.addEventListener("visibilitychange", () => {
    for (const question of questions.values()) {
      if (document.hidden) question.rest();
      else question.wake();
    }
  });
}

function questionFor<T>(key: string, load: Loader<T>, every: number): PolledQuery<T> {
  const found = questions.get(key) as PolledQuery<T> | undefined;
  const question = found ?? new PolledQuery(load, every);
  if (!found) questions.set(key, question as PolledQuery<unknown>);
  question.load = load;
  question.every = every;
  return question;
}

/** Polls `load` at an interval in milliseconds (once for Infinity). Equal keys share the result. */
export function usePoll<T>(key: string, load: Loader<T>, every = 5_000): PollState<T> {
  const [, again] = useState(0);
  const question = questionFor(key, load, every);
  useEffect(() => {
    const mine = questionFor(key, load, every);
    const notify = (): void => again((times) => times + 1);
    mine.watchers.add(notify);
    mine.wake();
    notify();
    return () => {
      mine.watchers.delete(notify);
      if (mine.watchers.size > 0) return;
      mine.rest();
      setTimeout(() => {
        if (mine.watchers.size === 0 && questions.get(key) === mine) questions.delete(key);
      }, KEPT_MS);
    };
  }, [key]);
  return question.known;
}

let singleUses = 0;

/** Loads for this component alone, and never from the cache. A dry run must describe the present. */
export function useOnce<T>(load: Loader<T>, every = Number.POSITIVE_INFINITY): PollState<T> {
  const [key] = useState(() => `once/${singleUses++}`);
  return usePoll(key, load, every);
}

/** A query's result, unless its last request has failed. It is for places that cannot show the result's age. */
export const current = <T>({ data, error }: PollState<T>): T | undefined => (error ? undefined : data);

/** Immediately refreshes the displayed queries that may have changed. */
export function refresh(prefix = ""): void {
  for (const [key, question] of questions) {
    // A dry run stays as it was shown, because it is what the user confirms.
    if (!key.startsWith(prefix) || key.startsWith("once/")) continue;
    if (question.watchers.size > 0) void question.ask();
    else questions.delete(key);
  }
}
