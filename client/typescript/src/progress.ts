import type { DeliveredRecord } from "./claims.js";
import { failure, type QuorateError } from "./errors.js";
import { JobClocks } from "./job-clocks.js";
import { delayAfter, type RetryDelay } from "./retry-delay.js";

/** Twice the time that a claim is meant to take. */
const KEEP_UNBEGUN_MS = 1000;

/** A worker's rules for its jobs. */
export interface JobRules {
  retryDelay: RetryDelay;
  timeoutMs: number | undefined;
  timedOut: (record: DeliveredRecord) => void;
}

/** What the progress needs from its claim. */
export interface Claim {
  holds: (offset: number) => boolean;
  giveBackUntried: (offset: number) => void;
  giveBackOverdue: (offset: number, delayMs: number, why: QuorateError) => void;
}

/**
 * Tracks which records of a claim the program has begun. Those stay with it, unless they exceed their time limit. The
 * others may go to idle workers. A whole delivery counts as begun, except while the program iterates over it.
 */
export class Progress {
  readonly #claim: Claim;
  readonly #rules: JobRules;
  readonly #clocks: JobClocks | undefined;
  /** Each different delay costs a request, so the records of a claim share their jitter. */
  readonly #jitter = Math.random();
  /** Set while records may still go back untried. */
  #unbegun: Set<number> | undefined;
  #returning: { at: number; timer: ReturnType<typeof setTimeout> } | undefined;
  readonly #returned = new Set<number>();
  readonly #overdue = new Map<number, QuorateError>();
  /** The records of each append or move that is on its way. */
  readonly #settling = new Set<ReadonlySet<number>>();
  readonly #signals = new Map<number, AbortController>();
  #lost: QuorateError | undefined;

  /** `returnable`: the claim's offsets, if those that are not begun may go back. */
  constructor(claim: Claim, rules: JobRules, returnable: Iterable<number> | undefined) {
    this.#claim = claim;
    this.#rules = rules;
    this.#unbegun = returnable && new Set(returnable);
    if (rules.timeoutMs !== undefined) {
      const isSettling = (offset: number): boolean => this.#isSettling(offset);
      const overdue = (record: DeliveredRecord): void => { this.#failOverdue(record); };
      this.#clocks = new JobClocks({ holds: claim.holds, isSettling, overdue }, rules.timeoutMs);
    }
  }

  /** The program gets these records. */
  handOver(records: readonly DeliveredRecord[]): void {
    this.#forgetSettled();
    records.forEach((record) => { this.begin(record); });
    if (this.#unbegun !== undefined) {
      this.#returning ??= {
        at: performance.now() + KEEP_UNBEGUN_MS,
        timer: setTimeout(() => { this.#returnUnbegun(); }, KEEP_UNBEGUN_MS),
      };
    }
  }

  /** The program is about to take these records one by one. */
  defer(records: readonly DeliveredRecord[]): void {
    this.returnUnbegunIfDue();
    for (const { offset } of records) {
      this.#unbegun?.add(offset);
      this.#clocks?.stop(offset);
    }
  }

  begin(record: DeliveredRecord): void {
    this.#unbegun?.delete(record.offset);
    this.#clocks?.start(record);
  }

  /** For jobs that block the event loop, and with it the timer. */
  returnUnbegunIfDue(): void {
    if (this.#returning !== undefined && performance.now() >= this.#returning.at) {
      this.#returnUnbegun();
    }
  }

  /** Whether the record went back before the program had begun it. */
  wasReturned(offset: number): boolean {
    return this.#returned.has(offset);
  }

  /** The error of a record that went back because of its time limit. */
  overdue(offset: number): QuorateError | undefined {
    return this.#overdue.get(offset);
  }

  /** How long a record waits if this attempt fails. */
  retryDelayMs({ deliveries }: DeliveredRecord): number {
    return delayAfter(this.#rules.retryDelay, deliveries, this.#jitter);
  }

  /** Aborts when the record exceeds its time limit, or the claim is lost. */
  signal(offset: number): AbortSignal {
    const reason = this.#overdue.get(offset) ?? this.#lost;
    if (reason !== undefined) {
      return AbortSignal.abort(reason);
    }
    const controller = this.#signals.get(offset) ?? new AbortController();
    this.#signals.set(offset, controller);
    return controller.signal;
  }

  /** Keeps these records while `request` acknowledges them. */
  async whileSettling<T>(offsets: readonly number[], request: () => Promise<T>): Promise<T> {
    const kept = new Set(offsets);
    this.#settling.add(kept);
    try {
      return await request();
    } finally {
      this.#settling.delete(kept);
      this.#clocks?.check();
    }
  }

  /** The claim has ended. */
  end(lost: QuorateError | undefined): void {
    this.#stopReturning();
    this.#clocks?.stopAll();
    this.#lost = lost;
    if (lost !== undefined) {
      this.#signals.forEach((controller) => { controller.abort(lost); });
    }
  }

  #isSettling(offset: number): boolean {
    return [...this.#settling].some((offsets) => offsets.has(offset));
  }

  /** The claim of an ordered cursor has no end, so nothing may pile up. */
  #forgetSettled(): void {
    this.#clocks?.check();
    for (const offset of this.#signals.keys()) {
      if (!this.#claim.holds(offset)) {
        this.#signals.delete(offset);
      }
    }
  }

  #returnUnbegun(): void {
    for (const offset of this.#unbegun ?? []) {
      if (this.#claim.holds(offset) && !this.#isSettling(offset)) {
        this.#returned.add(offset);
        this.#claim.giveBackUntried(offset);
      }
    }
    this.#stopReturning();
  }

  #stopReturning(): void {
    clearTimeout(this.#returning?.timer);
    this.#returning = undefined;
    this.#unbegun = undefined;
  }

  #failOverdue(record: DeliveredRecord): void {
    const { offset } = record;
    const why = failure("CLAIM_LOST", "NONE", `the record at offset ${offset} has exceeded its time limit`);
    this.#overdue.set(offset, why);
    this.#claim.giveBackOverdue(offset, this.retryDelayMs(record), why);
    this.#signals.get(offset)?.abort(why);
    this.#rules.timedOut(record);
  }
}
