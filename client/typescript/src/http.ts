import { toJson } from "./checks.js";
import { failure, inDoubt, invalid, QuorateError, refusal } from "./errors.js";
import type { Gateway, Gateways } from "./gateways.js";
import type { Outages } from "./outages.js";

/** Pauses between attempts are a random part of a bound, which doubles from the first to the second. */
const PAUSE_MS = [50, 2_000] as const;

/** How long a gateway may need for an answer before another attempt is made. */
const ATTEMPT_MS = 15_000;

/** A shorter body needs only a small part of an attempt, even at 20 kB/s. */
const LARGE_BODY = 32_768;

/** The longest JWT that gateways and nodes accept. */
const MAX_TOKEN_BYTES = 12_288;

/** Timers with a longer delay fire at once. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

/** A request to the gateway. */
export interface Request {
  method: "GET" | "PUT" | "PATCH" | "POST" | "DELETE";
  /** Below the gateway's address, with parameters. */
  path: string;
  headers?: Record<string, string>;
  body?: string;
  /** Whether sending it twice has the same effect as sending it once. */
  repeatable: boolean;
  /** It changes nothing, whatever its method. */
  readOnly?: boolean;
  /** It appends under a producer or an idempotency key. */
  deduplicated?: boolean;
  /** The gateway holds the answer back for this long on purpose. */
  waitMs?: number;
  signal?: AbortSignal | undefined;
}

/** How requests reach the gateway. */
export interface Transport {
  gateways: Gateways;
  timeoutMs: number;
  fetch: typeof fetch;
  /** Set for the calls of a worker. */
  outages?: Outages;
  /** Gets the headers of each successful answer. */
  onAnswer?: (headers: Headers) => void;
}

/** Sends a request until it is answered, is refused permanently, or times out. `read` gets the answer. */
export async function call<T>(
  transport: Transport,
  request: Request,
  read: (response: Response, connection: Connection) => Promise<T>,
): Promise<T> {
  const { outages } = transport;
  const waitMs = request.waitMs ?? 0;
  let deadline = Date.now() + transport.timeoutMs + waitMs;
  // Whether an attempt before the last one may have taken effect.
  let doubtful = false;
  // The gateway's last refusal, which says more than an attempt that the deadline cuts short.
  let refusal: QuorateError | undefined;
  let attemptMs = ATTEMPT_MS;
  try {
    for (let attempt = 0; ; attempt++) {
      const gateway = transport.gateways.choose(request.path);
      const connection = new Connection(request.signal);
      try {
        return await connection.within(Math.min(deadline - Date.now(), attemptMs + waitMs), async () =>
          read(await connection.send(transport, gateway, request), connection),
        );
      } catch (thrown) {
        request.signal?.throwIfAborted();
        if (isTimeout(thrown) && (connection.answering || (request.body?.length ?? 0) >= LARGE_BODY)) {
          // The line may be slow, and `fetch` does not show the progress of an upload.
          attemptMs *= 2;
        }
        const classified = await connection.checkRefusal(gateway, classify(thrown, gateway, request), deadline);
        let error = transport.gateways.review(gateway, request.path, classified);
        if (thrown instanceof QuorateError) {
          refusal = thrown;
        } else if (refusal !== undefined) {
          const detail = `${error.problem.detail}; before that: ${refusal.problem.detail}`;
          error = new QuorateError({ ...error.problem, detail }, { cause: thrown });
        }
        const safe = request.repeatable || error.effect === "NONE";
        const pause = Math.max(backoff(attempt), error.problem.retry_after_ms ?? 0);
        if (outages?.unlimited === true) {
          deadline = Date.now() + pause + transport.timeoutMs + waitMs;
        }
        if (!error.problem.retryable || !safe || Date.now() + pause >= deadline) {
          throw doubtful && !provesNoEffect(request, error) ? inDoubt(error, attempt + 1) : error;
        }
        doubtful ||= error.effect !== "NONE";
        outages?.retrying(request, error);
        await sleep(pause, request.signal);
      } finally {
        connection.release();
      }
    }
  } finally {
    outages?.finished(request);
  }
}

/** A log looks for a duplicate before it checks its epoch and its partitions, so no earlier attempt was appended. */
function provesNoEffect(request: Request, error: QuorateError): boolean {
  // With an idempotency key, the gateway decides about partitions without asking a log.
  const isPartitioned = error.problem.reason === "PARTITIONED" && request.headers?.["Idempotency-Key"] === undefined;
  return request.deduplicated === true && (error.kind === "FENCED" || isPartitioned);
}

/** A call with JSON in both directions. */
export async function callJson<T>(transport: Transport, request: Request, body?: object): Promise<T> {
  const sent = body === undefined ? request : withJson(request, body);
  return call(transport, sent, async (response) => (await response.json()) as T);
}

export function withJson(request: Request, body: object): Request {
  return { ...request, headers: { "Content-Type": "application/json", ...request.headers }, body: toJson(body) };
}

/**
 * One attempt at a request, which a timeout or the caller's signal aborts.
 *
 * It avoids `AbortSignal.any`, because Node 20 garbage-collects a timeout signal that only this refers to.
 */
export class Connection {
  /** Whether the answer has begun to arrive. */
  answering = false;
  /** The token that it has presented. */
  #token: string | undefined;
  readonly #controller = new AbortController();
  readonly #signal: AbortSignal | undefined;
  readonly #forward = (): void => { this.#controller.abort(this.#signal?.reason); };

  constructor(signal: AbortSignal | undefined) {
    signal?.throwIfAborted();
    this.#signal = signal;
    signal?.addEventListener("abort", this.#forward);
  }

  /** Returns a successful response, and throws the error in any other. */
  async send(transport: Transport, gateway: Gateway, request: Omit<Request, "repeatable">): Promise<Response> {
    // Browsers drop this header. It tells the gateway that DNS rebinding is not a concern.
    const headers: Record<string, string> = { "Sec-Quorate-Client": "typescript", ...request.headers };
    if (gateway.token !== undefined) {
      this.#token = await currentToken(gateway.token);
      headers["Authorization"] = `Bearer ${this.#token}`;
    }
    const { signal } = this.#controller;
    signal.throwIfAborted();
    const { method, path, body = null } = request;
    const response = await transport.fetch(gateway.url + path, { method, headers, body, signal, cache: "no-store" });
    this.answering = true;
    if (!response.ok) {
      throw await refusal(response);
    }
    transport.onAnswer?.(response.headers);
    return response;
  }

  /**
   * The same error. If the token was refused and the program has a new one, another attempt helps: so a stream outlives
   * the token with which it began.
   */
  async checkRefusal(gateway: Gateway, error: QuorateError, deadline: number): Promise<QuorateError> {
    const { token } = gateway;
    if (error.kind !== "NOT_AUTHENTICATED" || token === undefined) {
      return error;
    }
    // If the program has no token at the moment, the next attempt asks again, and reports why.
    const timeoutMs = Math.min(ATTEMPT_MS, deadline - Date.now());
    const current = await this.within(timeoutMs, () => currentToken(token)).catch(() => undefined);
    this.#signal?.throwIfAborted();
    return current === this.#token ? error : new QuorateError({ ...error.problem, retryable: true }, { cause: error.cause });
  }

  /** Limits the time of `work`, even if it ignores the abort, as a program's token function does. */
  within<T>(ms: number, work: () => Promise<T>): Promise<T> {
    const { signal } = this.#controller;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const expire = (): void => { this.#controller.abort(new DOMException("timed out", "TimeoutError")); };
      const timer = setTimeout(expire, Math.min(Math.max(ms, 1), MAX_TIMER_MS));
      const cleanUp = (): void => {
        clearTimeout(timer);
        signal.removeEventListener("abort", abort);
      };
      const abort = (): void => {
        cleanUp();
        reject(signal.reason as Error);
      };
      signal.addEventListener("abort", abort);
      work().finally(cleanUp).then(resolve, reject);
    });
  }

  /** Stops listening to the caller's signal. */
  release(): void {
    this.#signal?.removeEventListener("abort", this.#forward);
  }

  /** Ends a response that is still streaming. */
  close(): void {
    this.release();
    this.#controller.abort();
  }
}

/** Asks the program for its token. The check keeps `fetch` from quoting an invalid header in its error. */
async function currentToken(source: () => string | Promise<string>): Promise<string> {
  const token = (await source()).trim();
  if (!/^[!-~]*$/.test(token)) {
    throw invalid("this is no token: it contains a space, a line break or a special character");
  }
  if (token.length > MAX_TOKEN_BYTES) {
    throw invalid(`this token has ${token.length} bytes, and the limit is ${MAX_TOKEN_BYTES}`);
  }
  return token;
}

/** The path of a log. */
export function logPath(log: string): string {
  return `/v1/logs/${segment("log", log)}`;
}

/** Which partition of a topic a call uses. */
export interface InPartition {
  /** Use only this partition. Without it, a call on a topic with several covers them all, or fails with `INVALID`. */
  partition?: number | undefined;
}

/** The parameter that makes a name mean one partition. With 0, any log's name means only that log. */
export function partitionParameter({ partition }: InPartition): InPartition {
  if (partition !== undefined && (!Number.isSafeInteger(partition) || partition < 0)) {
    throw invalid(`partition must be a whole number from 0 on, not the ${typeof partition} ${partition}`);
  }
  return { partition };
}

/** A query with no other parameter than the partition. */
export function partitionQuery(where: InPartition): string {
  return query({ ...partitionParameter(where) });
}

/** The log of a topic's partition, for the routes that take no parameter for it. */
export function partitionLog(topic: string, partition: number | undefined): string {
  partitionParameter({ partition });
  return partition === undefined || partition === 0 ? topic : `${topic}/${partition}`;
}

/** A name as a part of a path. */
export function segment(what: string, name: string): string {
  if (typeof name !== "string") {
    throw invalid(`the name of a ${what} must be a string, not ${typeof name}`);
  }
  if (name === "" || name === "." || name === "..") {
    // URLs can't have such a segment, however it is written.
    throw invalid(`a ${what} named ${JSON.stringify(name)} can't be reached over HTTP`);
  }
  return encodeURIComponent(name);
}

type Values = Record<string, string | number | null | undefined>;

/** The values that are set, as text. */
export function defined(values: Values): Record<string, string> {
  const present = Object.entries(values).filter(([, value]) => value !== undefined && value !== null);
  return Object.fromEntries(present.map(([name, value]) => [name, String(value)]));
}

/** The query of a URL with its `?`, or nothing. */
export function query(values: Values): string {
  const text = new URLSearchParams(defined(values)).toString();
  return text === "" ? "" : `?${text}`;
}

/** What an attempt that failed says about the request. `gateway` is left out if it has begun to answer. */
export function classify(thrown: unknown, gateway: Gateway | undefined, request: Pick<Request, "method" | "readOnly">): QuorateError {
  if (thrown instanceof QuorateError) {
    return thrown;
  }
  // The request or its answer was lost on the way.
  const effect = request.method === "GET" || request.readOnly === true ? "NONE" : "UNKNOWN";
  if (isTimeout(thrown)) {
    return failure("DEADLINE", effect, "the gateway did not answer in time", thrown);
  }
  const cause = thrown instanceof Error && thrown.cause instanceof Error ? thrown.cause : thrown;
  const why = cause instanceof Error ? cause.message : String(cause);
  const error = failure("UNAVAILABLE", effect, `the gateway can't be reached: ${why}`, thrown);
  // A browser says the same about a gateway that is down and one that refuses the page.
  if (gateway === undefined || typeof location === "undefined" || new URL(gateway.url, location.href).origin === location.origin) {
    return error;
  }
  const advice = `if it runs, start it with --allow-origin ${location.origin}`;
  return new QuorateError({ ...error.problem, advice }, { cause: thrown });
}

function isTimeout(thrown: unknown): boolean {
  return thrown instanceof DOMException && thrown.name === "TimeoutError";
}

/** The pause after attempt number `attempt`, from 0. */
export function backoff(attempt: number): number {
  const [first, longest] = PAUSE_MS;
  return Math.random() * Math.min(first * 2 ** attempt, longest);
}

/** Waits, unless the signal ends it with an error. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const stop = (): void => {
      clearTimeout(timer);
      reject(signal?.reason as Error);
    };
    const timer = setTimeout(() => {
      signal?.removeEventListener("abort", stop);
      resolve();
    }, ms);
    if (signal?.aborted === true) {
      stop();
      return;
    }
    signal?.addEventListener("abort", stop, { once: true });
  });
}
