import { failure, QuorateError } from "./errors.js";

/** Makes writes of one key wait for each other, because requests on different connections can overtake each other. */
export class KeyOrder {
  /** By key: resolves when its newest write and all earlier ones have ended, with whether the newest has timed out. */
  readonly #newest = new Map<string, Promise<boolean>>();

  /** Calls `write` with its timeout, after the earlier writes of these keys have ended. */
  run<T>(keys: string[], timeoutMs: number, signal: AbortSignal | undefined, write: (timeoutMs: number) => Promise<T>): Promise<T> {
    const deadline = Date.now() + timeoutMs;
    const earlier = Promise.all(new Set(keys.flatMap((key) => this.#newest.get(key) ?? [])));
    const written = unlessAborted(earlier, signal).then((timedOut) => {
      // In an outage, the waiting writes must not each wait for a whole timeout in turn.
      const leftMs = timedOut.includes(true) ? deadline - Date.now() : timeoutMs;
      if (leftMs <= 0) {
        throw failure("DEADLINE", "NONE", "an earlier write of the same key has timed out, so this one was not sent");
      }
      return write(leftMs);
    });
    const isTimeout = (error: unknown): boolean => error instanceof QuorateError && error.problem.retryable;
    const ended: Promise<boolean> = earlier.then(() => written).then(() => false, isTimeout).finally(() => {
      keys.filter((key) => this.#newest.get(key) === ended).forEach((key) => this.#newest.delete(key));
    });
    keys.forEach((key) => this.#newest.set(key, ended));
    return written;
  }
}

function unlessAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const abort = (): void => { reject(signal?.reason as Error); };
    signal?.addEventListener("abort", abort);
    promise.finally(() => signal?.removeEventListener("abort", abort)).then(resolve, reject);
  });
}
