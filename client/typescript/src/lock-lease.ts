import { failure, QuorateError } from "./errors.js";
import { sleep } from "./http.js";

/** The rest of a lease is for the program to stop, and for clocks that run at different rates. */
const USABLE = 0.7;

/** A renewal is sent after this part of the lease, so that most of it is left to ride out an election. */
const RENEW_AFTER = 0.1;

/** The shortest pause between two renewals. */
const MIN_PAUSE_MS = 50;

/** A timer stands still while the machine sleeps, so the clocks are checked at least this often. */
const CHECK_EVERY_MS = 250;

/** A moment on two clocks: the monotonic one stands still while the machine sleeps, and the other can be set back. */
export class Moment {
  readonly #monotonic = performance.now();
  readonly #wall = Date.now();

  /** By the clock that has advanced more. */
  get ageMs(): number {
    return Math.max(performance.now() - this.#monotonic, Date.now() - this.#wall);
  }
}

/** Asks the cluster for a new lease. */
export type Renew = (timeoutMs: number, signal: AbortSignal) => Promise<unknown>;

/** Renews the lease of a lock, and decides when it counts as lost. */
export class LockLease {
  readonly #renew: Renew;
  readonly #lost = new AbortController();
  /** When the last confirmed request was sent. The cluster counts the lease from a later moment. */
  #requested: Moment;
  /** Ends the requests of the current renewal. */
  #renewal = new AbortController();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #stopped = false;

  constructor(readonly lengthMs: number, requested: Moment, renew: Renew) {
    this.#requested = requested;
    this.#renew = renew;
    this.#watch();
    this.#keepRenewing().catch((error: unknown) => { this.#lose(error); });
  }

  get lost(): AbortSignal {
    return this.#lost.signal;
  }

  /** Gives the lock up as lost if its renewal is overdue. */
  check(): void {
    if (this.#leftMs() <= 0) {
      this.#lose(failure("CLAIM_LOST", "NONE", "the lease of the lock could not be renewed in time"));
    }
  }

  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
    this.#renewal.abort();
  }

  #leftMs(): number {
    return USABLE * this.lengthMs - this.#requested.ageMs;
  }

  #lose(why: unknown): void {
    if (!this.#stopped) {
      this.stop();
      this.#lost.abort(why);
    }
  }

  #watch(): void {
    this.check();
    if (!this.#stopped) {
      this.#timer = setTimeout(() => { this.#watch(); }, Math.min(Math.ceil(this.#leftMs()), CHECK_EVERY_MS));
    }
  }

  async #keepRenewing(): Promise<void> {
    const intervalMs = RENEW_AFTER * this.lengthMs;
    while (!this.#stopped) {
      this.#renewal = new AbortController();
      const { signal } = this.#renewal;
      const pauseMs = Math.max(intervalMs - this.#requested.ageMs, MIN_PAUSE_MS);
      // A call waits many seconds for a gateway that has gone silent, which a short lease can't afford. So while the
      // first request is late, short ones are sent next to it. Their timeouts turn the client to the next gateway.
      this.#requested = await Promise.race([
        this.#request(pauseMs, this.lengthMs, signal),
        this.#request(pauseMs + intervalMs / 2, intervalMs, signal),
      ]);
      this.#renewal.abort();
    }
  }

  /** Renews once, also through an outage. Returns when the confirmed request was sent. */
  async #request(pauseMs: number, timeoutMs: number, signal: AbortSignal): Promise<Moment> {
    await sleep(pauseMs, signal);
    for (;;) {
      const requested = new Moment();
      try {
        await this.#renew(timeoutMs, signal);
        return requested;
      } catch (error) {
        if (!isTransient(error)) {
          throw error;
        }
      }
      await sleep(MIN_PAUSE_MS, signal);
    }
  }
}

/** Whether a lock should keep trying after this error. */
export function isTransient(error: unknown): boolean {
  return error instanceof QuorateError && (error.problem.retryable || error.kind === "DEADLINE");
}
