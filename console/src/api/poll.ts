// Answers that are asked for again and again while somebody looks at them, and never while the tab is hidden.
// Parts of a page that ask for the same share one answer.
import { useEffect, useState } from "preact/hooks";
import { asFailure, type Failure, isAbort } from "./client.ts";

export interface Known<T> {
  /** The last answer; it stays when a later question fails. */
  data?: T;
  /** When it came. */
  at: number;
  /** Why the last question failed, if it did. */
  error?: Failure;
  again: () => void;
}

type Load<T> = (signal: AbortSignal) => Promise<T>;

/** How long an answer is kept that nobody looks at: long enough to go back to it. */
const KEPT_MS = 60_000;

class Question<T> {
  known: Known<T>;
  readonly watchers = new Set<() => void>();
  private running: AbortController | undefined;
  private timer: ReturnType<typeof setTimeout> | undefined;

  constructor(
    public load: Load<T>,
    public every: number,
  ) {
    this.known = { at: 0, again: () => void this.ask() };
  }

  /** Asks now, in place of whatever is under way. */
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
      this.known = { ...this.known, error: asFailure(error) };
    }
    this.running = undefined;
    for (const tell of this.watchers) tell();
    this.wait(this.every);
  }

  /** Asks when the answer is due, if anybody looks. */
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

const questions = new Map<string, Question<unknown>>();

if (typeof document !== "undefined") {
  document.addEventListener("visibilitychange", () => {
    for (const question of questions.values()) {
      if (document.hidden) question.rest();
      else question.wake();
    }
  });
}

function questionFor<T>(key: string, load: Load<T>, every: number): Question<T> {
  const found = questions.get(key) as Question<T> | undefined;
  const question = found ?? new Question(load, every);
  if (!found) questions.set(key, question as Question<unknown>);
  question.load = load;
  question.every = every;
  return question;
}

/** The answer of `load`, asked for every so many milliseconds (Infinity: once). Equal keys share it. */
export function usePoll<T>(key: string, load: Load<T>, every = 5_000): Known<T> {
  const [, again] = useState(0);
  const question = questionFor(key, load, every);
  useEffect(() => {
    const mine = questionFor(key, load, every);
    const tell = (): void => again((times) => times + 1);
    mine.watchers.add(tell);
    mine.wake();
    tell();
    return () => {
      mine.watchers.delete(tell);
      if (mine.watchers.size > 0) return;
      mine.rest();
      setTimeout(() => {
        if (mine.watchers.size === 0 && questions.get(key) === mine) questions.delete(key);
      }, KEPT_MS);
    };
  }, [key]);
  return question.known;
}

/** Asks again at once what may have changed, for those who look. */
export function refresh(prefix = ""): void {
  for (const [key, question] of questions) {
    if (!key.startsWith(prefix)) continue;
    if (question.watchers.size > 0) void question.ask();
    else questions.delete(key);
  }
}
