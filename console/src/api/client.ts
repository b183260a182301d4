// JSON calls to the broker that serves the page. URLs are relative, so they work behind a path prefix.
import type { AdminMethods, KafkaError, RecordsMethods } from "./proto.ts";
import { brokerFetch, signedIn } from "./transport.ts";

type Methods = AdminMethods & RecordsMethods;
export type Method = keyof Methods;
type Kind<K> = { [Name in Method]: Methods[Name]["kind"] extends K ? Name : never }[Method];
export type ApiResponse<Name extends Method> = Methods[Name]["response"];
/** A request in which omitted fields take their defaults. */
type DeepPartial<T> = T extends (infer Item)[]
  ? DeepPartial<Item>[]
  : T extends object
    ? { [Key in keyof T]?: DeepPartial<T[Key]> }
    : T;
export type ApiRequest<Name extends Method> = DeepPartial<Methods[Name]["request"]>;

const RECORDS: Partial<Record<Method, true>> = {
  Produce: true,
  Fetch: true,
  Search: true,
  Find: true,
  DiscardDeadLetters: true,
  Resend: true,
  Redrive: true,
  RedriveWithOptions: true,
  Commit: true,
  Committed: true,
};

const REQUEST_TIMED_OUT = 7;
const NOT_ENOUGH_REPLICAS_AFTER_APPEND = 20;
const POLICY_VIOLATION = 44;

/** A failed call with a readable message. `status` is a gRPC status name, or one of the two below. */
export class Failure extends Error {
  constructor(
    readonly status: string,
    message: string,
    readonly kafka?: KafkaError,
  ) {
    super(message);
  }
  get isPolicyViolation(): boolean {
    return this.kafka?.code === POLICY_VIOLATION;
  }
  /** No response arrived, so the request may or may not have been applied. */
  get isSilence(): boolean {
    return this.status === "UNREACHABLE" || this.status === "NO_ANSWER";
  }
  /** A change that fails like this may have been made. */
  get isUncertain(): boolean {
    const isUnconfirmed = [REQUEST_TIMED_OUT, NOT_ENOUGH_REPLICAS_AFTER_APPEND].includes(this.kafka?.code ?? 0);
    return this.isSilence || this.status === "DEADLINE_EXCEEDED" || isUnconfirmed;
  }
  /** The thing does not exist, or is no longer the user's to see. The schema registry's codes begin with an HTTP status. */
  get isGone(): boolean {
    return /^(NOT_FOUND$|PERMISSION_DENIED$|40[34])/.test(this.status);
  }
}

/** A stream ended because its access token expired. A new call gets a renewed token. */
export class TokenExpired extends Failure {}

export function asFailure(error: unknown): Failure {
  if (error instanceof Failure) return error;
  if (error instanceof DOMException && error.name === "TimeoutError") {
    return new Failure("NO_ANSWER", `${location.host} did not respond before the timeout`);
  }
  if (error instanceof TypeError) return new Failure("UNREACHABLE", `${location.host} is unreachable`);
  return new Failure("UNKNOWN", error instanceof Error ? error.message : String(error));
}

export function isAbort(error: unknown): boolean {
  return error instanceof DOMException && error.name === "AbortError";
}

/** The error of one item in a batch response, if any. */
export function rejection(error: KafkaError | undefined): Failure | undefined {
  if (!error || error.code === 0) return undefined;
  return new Failure("KAFKA", error.message || `Kafka error ${error.code}`, error);
}

interface ErrorBody {
  error?: { status?: string; message?: string; kafkaError?: KafkaError };
}

function failureOf(body: ErrorBody | null, status: number): Failure {
  const error = body?.error;
  if (!error) {
    // A proxy sends these when it has lost the broker's response.
    const kind = status === 502 || status === 504 ? "NO_ANSWER" : "UNKNOWN";
    return new Failure(kind, `${location.host} responded with HTTP status ${status}`);
  }
  return new Failure(error.status ?? "UNKNOWN", error.message || `HTTP status ${status}`, error.kafkaError);
}

/** Throws the `Failure` that an unsuccessful response describes. */
export async function checked(response: Response): Promise<Response> {
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  // A rejected login has its message at the top level.
  throw failureOf(body?.message ? { error: { message: body.message } } : body, response.status);
}

async function send(method: Method, request: object, signal: AbortSignal): Promise<Response> {
  const service = RECORDS[method] ? "Records" : "Admin";
  const response = await brokerFetch(`api/ottla.v1.${service}/${method}`, {
    method: "POST",
    headers: { "Content-Type": "application/json", "Ottla-Console": "1" },
    body: JSON.stringify(request),
    signal,
  });
  return checked(response);
}

function within(ms: number, signal?: AbortSignal): AbortSignal {
  const timeout = AbortSignal.timeout(ms);
  return signal ? AbortSignal.any([signal, timeout]) : timeout;
}

/** Makes a unary call. It throws `Failure`, except that an abort is rethrown unchanged. */
export async function call<Name extends Kind<"single">>(
  method: Name,
  request: ApiRequest<Name>,
  options: { signal?: AbortSignal; timeoutMs?: number } = {},
): Promise<ApiResponse<Name>> {
  try {
    const response = await send(method, request, within(options.timeoutMs ?? 15_000, options.signal));
    return await response.json();
  } catch (error) {
    throw isAbort(error) ? error : asFailure(error);
  }
}

/** Sends a GET request to a route that is not a gRPC method. */
export async function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  try {
    const response = await brokerFetch(path, { headers: { "Ottla-Console": "1" }, signal: within(15_000, signal) });
    return await (await checked(response)).json();
  } catch (error) {
    throw isAbort(error) ? error : asFailure(error);
  }
}

/** Yields the responses of a streaming call. Aborting also cancels the work on the broker. */
export async function* stream<Name extends Kind<"stream">>(
  method: Name,
  request: ApiRequest<Name>,
  signal: AbortSignal,
): AsyncGenerator<ApiResponse<Name>> {
  try {
    const response = await send(method, request, signal);
    if (!response.body) return;
    for await (const line of lines(response.body)) {
      const message: ApiResponse<Name> & ErrorBody = JSON.parse(line);
      if (signedIn && message.error?.status === "UNAUTHENTICATED") {
        throw new TokenExpired("UNAUTHENTICATED", "The access token expired during the call. Try again");
      }
      if (message.error) throw failureOf(message, response.status);
      yield message;
    }
  } catch (error) {
    throw isAbort(error) ? error : asFailure(error);
  }
}

/** Splits a response body into lines. The chunks of a long line are joined only once. */
export async function* lines(body: ReadableStream<Uint8Array>): AsyncGenerator<string> {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let pieces: string[] = [];
  try {
    for (;;) {
      const { done, value } = await reader.read();
      const [first = "", ...rest] = decoder.decode(value, { stream: !done }).split("\n");
      pieces.push(first);
      for (const next of rest) {
        const line = pieces.join("");
        pieces = [next];
        if (line.trim()) yield line;
      }
      if (done) break;
    }
    const line = pieces.join("");
    if (line.trim()) yield line;
  } finally {
    reader.cancel().catch(() => undefined);
  }
}
