import type { DeliveredRecord } from "./claims.js";
import { MAX_TIMER_MS } from "./http.js";

/** What the clocks need from their claim. */
export interface Timed {
  /** Whether the record still has to be acknowledged or given back. */
  holds: (offset: number) => boolean;
  /** Whether a request that acknowledges the record is on its way. */
  isSettling: (offset: number) => boolean;
  overdue: (record: DeliveredRecord) => void;
}

/** Finds the records of a claim that exceed their time limit, with one timer for all of them. */
export class JobClocks {
  readonly #claim: Timed;
  readonly #limitMs: number;
  /** By offset. All records have the same limit, so the deadlines ascend. */
  readonly #running = new Map<number, { record: DeliveredRecord; deadline: number }>();
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(claim: Timed, limitMs: number) {
    this.#claim = claim;
    this.#limitMs = limitMs;
  }

  /** Starts a record's clock, unless it is running. */
  start(record: DeliveredRecord): void {
    if (this.#claim.holds(record.offset) && !this.#running.has(record.offset)) {
      this.#running.set(record.offset, { record, deadline: performance.now() + this.#limitMs });
      if (this.#timer === undefined) {
        this.#checkAfter(this.#limitMs);
      }
    }
  }

  stop(offset: number): void {
    this.#running.delete(offset);
  }

  stopAll(): void {
    this.#running.clear();
    this.check();
  }

  /** Reports the records that are overdue, and forgets the oldest ones that are settled. */
  check(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const now = performance.now();
    for (const [offset, { record, deadline }] of this.#running) {
      if (!this.#claim.holds(offset)) {
        this.#running.delete(offset);
      } else if (deadline > now) {
        this.#checkAfter(deadline - now);
        return;
      } else if (!this.#claim.isSettling(offset)) {
        this.#running.delete(offset);
        this.#claim.overdue(record);
      }
    }
  }

  #checkAfter(ms: number): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => { this.check(); }, Math.min(Math.ceil(ms), MAX_TIMER_MS));
  }
}
