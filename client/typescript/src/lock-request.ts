/**
 * A lock is the claim of an ordered cursor on an empty log, and its token is a writer epoch of that log. All SDKs and
 * `quorate lock` use this form, in all releases.
 */
import { randomId } from "./append.js";
import { checkFields } from "./checks.js";
import { acknowledge, claim, type ClaimOptions } from "./claims.js";
import { invalid, isKind } from "./errors.js";
import { sleep, type Transport } from "./http.js";
import { isLoss } from "./lease.js";
import { isDeleted, Lock, LOCK_CURSOR, type LockClaim, releaseClaim } from "./lock.js";
import { isTransient, LockLease, Moment, type Renew } from "./lock-lease.js";
import { fence, putLog } from "./logs.js";
import { DAY_MS } from "./retry-delay.js";

const LOG_PREFIX = "_locks/";

/** The pause between two attempts. An attempt on a taken lock is only a read. */
const ATTEMPT_PAUSE_MS = 250;

/** How long a request that has failed or was aborted may take to free the lock. */
const CANCEL_TIMEOUT_MS = 2000;

/** How to take a lock. */
export interface LockOptions {
  /** How long the lock outlasts a holder that has gone silent. Default: 30 s. */
  leaseMs?: number;
  /** The holder's name in the description of the lock's cursor. At most 64 bytes. */
  holder?: string;
  /** Stops waiting. It has no effect once the lock is held. */
  signal?: AbortSignal;
}

/** How to take a lock that may stay taken. */
export interface TryLockOptions extends LockOptions {
  /** How long to wait for another holder. Default: 0, which tries once. */
  waitMs?: number;
}

/**
 * The cursor's state from the grant of a token until the release. Unlike the claim, it is copied to mirrors and
 * archives. Nodes read `lease_ms` when the claim was dropped.
 */
interface Holding {
  token: number;
  lease_ms: number;
}

/** One call's attempts to get the claim on a lock, and then its token. */
export class LockRequest {
  readonly #transport: Transport;
  readonly #log: string;
  readonly #leaseMs: number;
  readonly #signal: AbortSignal | undefined;
  /** All attempts have the same id, so one gets the claim whose answer an earlier one has missed. */
  readonly #options: ClaimOptions;
  /** A claim that has not become a {@link Lock}. */
  #claim: LockClaim | "unanswered" | undefined;

  constructor(transport: Transport, name: string, options: LockOptions) {
    checkFields("the options of a lock", options, ["leaseMs", "holder", "signal"]);
    const { leaseMs = 30_000, holder, signal } = options;
    if (typeof name !== "string" || name === "") {
      throw invalid("the name of a lock must be a string that is not empty");
    }
    if (!Number.isInteger(leaseMs) || leaseMs < 1 || leaseMs > DAY_MS) {
      throw invalid(`the leaseMs of a lock must be an integer between 1 ms and 24 hours, not ${leaseMs}`);
    }
    this.#transport = transport;
    this.#log = LOG_PREFIX + name;
    this.#leaseMs = leaseMs;
    this.#signal = signal;
    this.#options = { attempt: randomId(), leaseMs, create: {}, ...(holder === undefined ? {} : { worker: holder }) };
  }

  async acquire(): Promise<Lock> {
    return (await this.acquireWithin(Infinity)) ?? this.acquire();
  }

  /** Returns `undefined` if the lock is still taken after `waitMs`. */
  async acquireWithin(waitMs: number): Promise<Lock | undefined> {
    if (typeof waitMs !== "number" || !(waitMs >= 0)) {
      throw invalid(`waitMs must be a number that is not negative, not ${waitMs}`);
    }
    try {
      return await this.#keepTrying(performance.now() + waitMs);
    } catch (error) {
      // If this fails too, the lock is free when the lease expires.
      await this.#cancel().catch(() => undefined);
      throw error;
    }
  }

  async #keepTrying(deadline: number): Promise<Lock | undefined> {
    let [isWaiting, wasDeleted] = [false, false];
    for (;;) {
      try {
        const lock = await this.#attempt();
        if (lock !== undefined || performance.now() >= deadline) {
          return lock;
        }
        [isWaiting, wasDeleted] = [true, false];
      } catch (error) {
        if (isDeleted(error) && !wasDeleted) {
          // The cluster has just deleted the idle lock, so the next attempt creates it again.
          wasDeleted = true;
          continue;
        }
        if (!isWaiting || !isTransient(error) || performance.now() >= deadline) {
          throw error;
        }
      }
      await sleep(Math.max(0, Math.min(deadline - performance.now(), ATTEMPT_PAUSE_MS)), this.#signal);
    }
  }

  async #attempt(): Promise<Lock | undefined> {
    const [transport, log, leaseMs, signal] = [this.#transport, this.#log, this.#leaseMs, this.#signal];
    this.#claim = "unanswered";
    const held = await this.#createAndAsk();
    this.#claim = held;
    if (held === undefined) {
      return undefined;
    }

    // Epochs rise without a clock, even if the log is deleted. The time covers what the cluster can't know: a copy that
    // lacks the lock, or a second restore of one archive. Claim numbers leap in a copy as epochs do, so adding one keeps
    // the time in effect after a leap.
    const minEpoch = Date.now() + held.claim;
    const { writerEpoch: token } = await fence(transport, log, { minEpoch, incarnation: held.incarnation }, signal);

    const state = JSON.stringify({ token, lease_ms: leaseMs } satisfies Holding);
    const renewal = { ...held, leaseMs, state };
    const requested = new Moment();
    try {
      // This renewal proves that the claim was still valid when the token was granted.
      await acknowledge(transport, log, LOCK_CURSOR, renewal, signal);
    } catch (error) {
      if (isLoss(error)) {
        return undefined;
      }
      throw error;
    }
    const renew: Renew = (timeoutMs, stop) => acknowledge({ ...transport, timeoutMs }, log, LOCK_CURSOR, renewal, stop);
    return new Lock(transport, log, held, token, new LockLease(leaseMs, requested, renew));
  }

  async #ask(transport: Transport, signal?: AbortSignal): Promise<LockClaim | undefined> {
    const claimed = await claim(transport, this.#log, LOCK_CURSOR, { ...this.#options, ...(signal && { signal }) });
    return claimed.claim === null ? undefined : { claim: claimed.claim, incarnation: claimed.incarnation };
  }

  /** Asks for the claim, and creates the log if it is missing. */
  async #createAndAsk(): Promise<LockClaim | undefined> {
    try {
      return await this.#ask(this.#transport, this.#signal);
    } catch (error) {
      if (!isKind(error, "LOG_NOT_FOUND")) {
        throw error;
      }
    }
    await putLog(this.#transport, this.#log, {}, this.#signal);
    return this.#ask(this.#transport, this.#signal);
  }

  /** Frees the lock if an interrupted or failed attempt has left it taken. */
  async #cancel(): Promise<void> {
    const transport = { ...this.#transport, timeoutMs: Math.min(this.#transport.timeoutMs, CANCEL_TIMEOUT_MS) };
    const held = this.#claim === "unanswered" ? await this.#ask(transport) : this.#claim;
    if (held !== undefined) {
      await releaseClaim(transport, this.#log, held);
    }
  }
}
