import type { Acknowledgement, Claimed } from "./claims.js";
import { isKind, QuorateError } from "./errors.js";
import { type Claim, type JobRules, Progress } from "./progress.js";
import type { Content } from "./records.js";
import type { Span } from "./tail.js";

/** Acknowledgements wait this long for others to share a request with. */
const LINGER_MS = 20;

/** The maximum number of spans in one acknowledgement. */
const MAX_SPANS = 200;

/** Records that are given back. */
interface Back extends Span {
  delayMs: number;
  /** This claim does not count as a delivery of them. */
  untried: boolean;
}

/** What a lease needs from its worker. */
export interface Holder {
  leaseMs: number;
  jobs: JobRules;
  acknowledge: (acknowledgement: Acknowledgement) => Promise<unknown>;
  /** Called once: without an error if the claim was finished or given back. */
  ended: (lease: Lease, error?: unknown) => void;
}

/** One claim of a worker: tracks its records, acknowledges them in the background, and renews it. */
export class Lease {
  readonly id: { claim: number; incarnation: string };
  readonly isOrdered: boolean;
  readonly progress: Progress;
  /** Why the claim was lost. */
  lost: QuorateError | undefined;
  /** The program has not been given the records from this offset on. */
  untriedFrom = 0;
  /** To be stored with the next acknowledgement of records. */
  nextState: Content | undefined;

  readonly #holder: Holder;
  readonly #over = new AbortController();
  /** Shared: the offsets that are neither acknowledged nor given back. */
  readonly #held = new Set<number>();
  /** Ordered: all records before this offset are acknowledged. */
  #doneTo = 0;
  /** What has not been sent yet. */
  #done: Span[] = [];
  #back: Back[] = [];
  #state: Content | undefined;
  #sending: Promise<void> = Promise.resolve();
  #lingering: ReturnType<typeof setTimeout> | undefined;
  #renewal: ReturnType<typeof setTimeout> | undefined;
  #ended = false;
  /** Ordered: why the claim is lost once its overdue record has been given back. */
  #timedOut: QuorateError | undefined;
  /** Wakes the caller of `untilSettled`. */
  #changed: (() => void) | undefined;

  constructor(holder: Holder, claim: number, claimed: Claimed) {
    this.#holder = holder;
    this.id = { claim, incarnation: claimed.incarnation };
    this.isOrdered = claimed.mode === "ordered";
    for (const { fromOffset, toOffset } of claimed.handed) {
      this.#doneTo = fromOffset;
      for (let offset = fromOffset; offset < (toOffset ?? 0); offset++) {
        this.#held.add(offset);
      }
    }
    const own: Claim = {
      holds: (offset) => this.holds(offset),
      giveBackUntried: (offset) => { this.giveBack(offset, 0, { untried: true }); },
      giveBackOverdue: (offset, delayMs, why) => {
        this.giveBack(offset, delayMs);
        this.#timedOut ??= this.isOrdered ? why : undefined;
      },
    };
    this.progress = new Progress(own, holder.jobs, this.isOrdered ? undefined : this.#held);
    this.#scheduleRenewal();
  }

  /** Aborted when the claim has no more records for the program. */
  get over(): AbortSignal {
    return this.#over.signal;
  }

  /** Whether this record still has to be acknowledged or given back. */
  holds(offset: number): boolean {
    if (this.#ended || !this.isOrdered) {
      return !this.#ended && this.#held.has(offset);
    }
    // Giving a record back ends the claim. Until that is sent, earlier records can still be acknowledged.
    const end = this.over.aborted ? (this.#back[0]?.fromOffset ?? 0) : Infinity;
    return offset >= this.#doneTo && offset < end;
  }

  /** Waits until a record is acknowledged, given back or lost. For one caller at a time. */
  async untilSettled(offset: number): Promise<void> {
    while (this.holds(offset)) {
      await new Promise<void>((resolve) => { this.#changed = resolve; });
    }
  }

  done(offset: number): void {
    if (this.holds(offset)) {
      addOffset(this.#done, offset);
      this.#settle(offset);
      this.#sendSoon();
    }
  }

  giveBack(offset: number, delayMs: number, { untried = false } = {}): void {
    if (this.holds(offset)) {
      const back = { fromOffset: offset, toOffset: offset + 1, delayMs, untried };
      if (this.isOrdered) {
        this.#back = [back];
        this.#over.abort();
      } else {
        const last = this.#back.at(-1);
        if (last?.toOffset === offset && isAlike(last, back)) {
          last.toOffset++;
        } else {
          this.#back.push(back);
        }
        this.#held.delete(offset);
      }
      this.#sendSoon();
    }
  }

  /** Notes records that another request has acknowledged. */
  settled(offsets: readonly number[]): void {
    offsets.forEach((offset) => { this.#settle(offset); });
    this.#sendSoon();
  }

  #settle(offset: number): void {
    this.#held.delete(offset);
    this.#doneTo = Math.max(this.#doneTo, offset + 1);
  }

  /** Sends what is pending. If the cluster refuses it, the claim ends and the holder is told. */
  flush(renew = false): Promise<void> {
    // One request at a time, so that none overtakes another.
    const sent = this.#sending.then(() => this.#sendAll(renew));
    this.#sending = sent.catch(() => undefined);
    return sent;
  }

  /** Sends what is pending, and gives back the rest. */
  async release(): Promise<void> {
    try {
      await this.flush();
      if (!this.#ended) {
        await this.#holder.acknowledge({ ...this.id, release: true, untriedFrom: this.untriedFrom });
      }
    } catch (error) {
      if (!isLoss(error)) {
        throw error;
      }
    } finally {
      this.end();
    }
  }

  /** Stops all work on the claim. */
  end(error?: unknown): void {
    if (!this.#ended) {
      this.#ended = true;
      this.lost = error instanceof QuorateError ? error : undefined;
      clearTimeout(this.#lingering);
      clearTimeout(this.#renewal);
      this.#over.abort();
      this.progress.end(this.lost);
      this.#changed?.();
      this.#holder.ended(this, error);
    }
  }

  async #sendAll(renew: boolean): Promise<void> {
    for (let due = renew; !this.#ended && (due || this.#done.length + this.#back.length > 0); due = false) {
      await this.#sendOne();
    }
    const isFinished = this.isOrdered ? this.over.aborted : this.#held.size === 0;
    if (isFinished) {
      this.end(this.#timedOut);
    }
  }

  async #sendOne(): Promise<void> {
    // On an ordered cursor, the last record acknowledges all earlier ones.
    const done = this.isOrdered ? this.#done.splice(0).slice(-1) : this.#done.splice(0, MAX_SPANS);
    const { delayMs = 0, untried = false } = this.#back[0] ?? {};
    const other = this.#back.findIndex((back) => !isAlike(back, { delayMs, untried }));
    const back = this.#back.splice(0, Math.min(other < 0 ? Infinity : other, MAX_SPANS));
    // The state must not be stored ahead of the records that it describes.
    const state = this.#done.length === 0 ? this.#state : undefined;
    try {
      await this.#holder.acknowledge({
        ...this.id,
        done,
        back: back.map(({ fromOffset, toOffset }) => ({ fromOffset, toOffset })),
        delayMs,
        untried,
        leaseMs: this.#holder.leaseMs,
        ...(state === undefined ? {} : { state }),
      });
    } catch (error) {
      if (!(error instanceof QuorateError && error.problem.retryable)) {
        this.end(error);
        return;
      }
      // The worker is stopping, so the call has timed out. Closing makes one more attempt.
      this.#done = [...done, ...this.#done];
      this.#back = [...back, ...this.#back];
      throw error;
    }
    if (this.#state === state) {
      this.#state = undefined;
    }
    this.#scheduleRenewal();
  }

  #sendSoon(): void {
    this.#changed?.();
    if (this.#done.length + this.#back.length > 0) {
      this.#state = this.nextState ?? this.#state;
      this.nextState = undefined;
    }
    if (!this.#ended) {
      this.#lingering ??= setTimeout(() => {
        this.#lingering = undefined;
        this.#flushInBackground(false);
      }, LINGER_MS);
    }
  }

  #scheduleRenewal(): void {
    clearTimeout(this.#renewal);
    if (!this.#ended) {
      this.#renewal = setTimeout(() => { this.#flushInBackground(true); }, this.#holder.leaseMs / 3);
    }
  }

  #flushInBackground(renew: boolean): void {
    // What failed stays pending, for the next renewal or for a flush that reports the error.
    this.flush(renew).catch(() => { this.#scheduleRenewal(); });
  }
}

/** Whether one acknowledgement can give both back. */
function isAlike(one: Back, other: Omit<Back, keyof Span>): boolean {
  return one.delayMs === other.delayMs && one.untried === other.untried;
}

/** Whether an error means that a claim is gone: another worker has taken over, or the cursor was moved or deleted. */
export function isLoss(error: unknown): error is QuorateError {
  return isKind(error, "CLAIM_LOST") || isKind(error, "CURSOR_NOT_FOUND");
}

/** Adds an offset, which usually continues the last span. */
export function addOffset(spans: Span[], offset: number): void {
  const last = spans.at(-1);
  if (last?.toOffset === offset) {
    last.toOffset++;
  } else {
    spans.push({ fromOffset: offset, toOffset: offset + 1 });
  }
}
