import { acknowledge, type Acknowledgement } from "./claims.js";
import { isKind } from "./errors.js";
import type { Transport } from "./http.js";
import { isLoss } from "./lease.js";
import type { LockLease } from "./lock-lease.js";

/** The cursor whose claim is the lock. */
export const LOCK_CURSOR = "lock";

/** Identifies the claim on a lock's cursor. */
export interface LockClaim {
  claim: number;
  incarnation: string;
}

/**
 * A lock that this program holds. Its lease is renewed in the background, which keeps the process alive until the lock
 * is released or lost.
 */
export class Lock {
  /**
   * The fencing token: higher than that of every earlier holder. Send it with each write to another system, and make
   * that system refuse a token that is lower than one it has seen.
   */
  readonly token: number;

  readonly #transport: Transport;
  readonly #log: string;
  readonly #claim: LockClaim;
  readonly #lease: LockLease;
  #released: Promise<void> | undefined;

  /** @internal */
  constructor(transport: Transport, log: string, claim: LockClaim, token: number, lease: LockLease) {
    this.token = token;
    this.#transport = transport;
    this.#log = log;
    this.#claim = claim;
    this.#lease = lease;
  }

  /**
   * Aborts when the program has to stop working under the lock. Its reason is the cluster's refusal of a renewal, or
   * `CLAIM_LOST` once 70% of the lease has passed without one. The program has the rest of the lease to stop.
   *
   * Reading this property checks the time, so `lock.signal.throwIfAborted()` is right even after the event loop was
   * blocked. Releasing the lock doesn't abort the signal.
   */
  get signal(): AbortSignal {
    this.#lease.check();
    return this.#lease.lost;
  }

  /** For the `acknowledgements` of `appendMulti`, which then appends only while this lock is held. */
  get acknowledgement(): Acknowledgement & { log: string; cursor: string } {
    return { log: this.#log, cursor: LOCK_CURSOR, ...this.#claim, leaseMs: this.#lease.lengthMs };
  }

  /**
   * Frees the lock for the next holder. It is no error if the lock was lost. If the cluster can't be reached, this
   * throws, and the lock is free when its lease expires.
   */
  release(): Promise<void> {
    this.#released ??= this.#release();
    return this.#released;
  }

  async #release(): Promise<void> {
    const wasLost = this.signal.aborted;
    this.#lease.stop();
    try {
      await releaseClaim(this.#transport, this.#log, this.#claim);
    } catch (error) {
      // In a `finally` block, this error would hide the loss.
      if (!wasLost) {
        throw error;
      }
    }
  }
}

/** Ends a claim, and clears the state that would make the next holder wait. */
export async function releaseClaim(transport: Transport, log: string, claim: LockClaim): Promise<void> {
  try {
    await acknowledge(transport, log, LOCK_CURSOR, { ...claim, release: true, state: "" });
  } catch (error) {
    if (!isLoss(error) && !isDeleted(error)) {
      throw error;
    }
  }
}

/** Whether an error means that the lock's log was deleted. */
export function isDeleted(error: unknown): boolean {
  return isKind(error, "LOG_NOT_FOUND") || isKind(error, "LOG_RECREATED");
}
