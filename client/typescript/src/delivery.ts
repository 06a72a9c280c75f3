import type { Appended } from "./append.js";
import type { Part } from "./atomic.js";
import { checkFields } from "./checks.js";
import type { Acknowledgement, DeliveredRecord } from "./claims.js";
import { failure, invalid } from "./errors.js";
import { addOffset, isLoss, type Lease } from "./lease.js";
import { type Content, field } from "./records.js";
import { checkDelay } from "./retry-delay.js";
import type { Span } from "./tail.js";

/** The most that a cursor stores for its workers. */
const MAX_STATE_BYTES = 4096;

/** What became of a failed record: it is a dead letter, it will be delivered again, or its claim was already lost. */
export type Failed = "moved" | "returned" | "lost";

/** When records that are given back are delivered again. */
export interface Retry {
  /** At most 24 hours. Default: at once, or for `fail` by the worker's `retryDelay`. */
  delayMs?: number;
}

/** What a delivery needs from its worker. */
export interface Source {
  log: string;
  partition: number;
  leaseMs: number;
  /** The maximum number of deliveries of a record. Infinite without a dead-letter log. */
  attempts: number;
  /** Whether failed records wait for the retry delay by default. */
  backsOff: boolean;
  stopping: AbortSignal;
  append: (parts: readonly Part[], acknowledgement: Acknowledgement) => Promise<Appended[]>;
  /** Moves a record to the dead-letter log. */
  move: (lease: Lease, offset: number, attempts: number, error: string) => Promise<Failed>;
  state: () => Content;
  stateChanged: (state: Content) => void;
}

/**
 * Records to work on. Iterating stops before the next record once the claim is lost, the worker is stopping, or a
 * record of an ordered cursor was given back. On a shared cursor, it also stops once the claim has taken a second, and
 * idle workers get the rest.
 */
export class Delivery implements Iterable<DeliveredRecord> {
  readonly #source: Source;
  readonly #lease: Lease;
  readonly #records: readonly DeliveredRecord[];
  /** Set once iterating has stopped early: the program has not seen the records from this offset on. */
  #skippedFrom = Infinity;
  #isIterated = false;
  /** The overdue records that the program has failed or given back too, so it has no results for them. */
  readonly #abandoned = new Set<number>();

  /** @internal */
  constructor(source: Source, lease: Lease, records: readonly DeliveredRecord[]) {
    this.#source = source;
    this.#lease = lease;
    this.#records = records;
  }

  /** The log that has the records. */
  get log(): string {
    return this.#source.log;
  }

  /** The partition that has the records. It is 0 unless they come from the worker of a topic. */
  get partition(): number {
    return this.#source.partition;
  }

  /** What was last stored with {@link setState}. Each partition of a topic has its own. */
  get state(): Content {
    return this.#source.state();
  }

  /** The number of records. */
  get size(): number {
    return this.#records.length;
  }

  /** Whether another worker has taken over, or the cursor was moved or deleted. Acknowledging has no effect then. */
  get lost(): boolean {
    return this.#lease.lost !== undefined;
  }

  *[Symbol.iterator](): Generator<DeliveredRecord, void, void> {
    const lease = this.#lease;
    const { progress } = lease;
    if (!this.#isIterated) {
      this.#isIterated = true;
      progress.defer(this.#records);
    }
    try {
      for (const record of this.#records) {
        const comesAgain = lease.isOrdered ? lease.over.aborted : progress.wasReturned(record.offset);
        const isNew = record.offset >= lease.untriedFrom;
        if (this.lost || comesAgain || (isNew && this.#source.stopping.aborted)) {
          this.#skippedFrom = record.offset;
          return;
        }
        lease.untriedFrom = Math.max(lease.untriedFrom, record.offset + 1);
        progress.begin(record);
        yield record;
        progress.returnUnbegunIfDue();
      }
    } finally {
      // A program that leaves the loop may work on the rest in another way.
      this.#records.filter(({ offset }) => offset < this.#skippedFrom).forEach((record) => { progress.begin(record); });
    }
  }

  /** A signal for the work on a record. It aborts with `CLAIM_LOST` after `jobTimeoutMs`, or when the claim is lost. */
  signal(record: DeliveredRecord): AbortSignal {
    return this.#lease.progress.signal(this.#find(record).offset);
  }

  /**
   * Acknowledges a record in the background. On an ordered cursor, all earlier ones are acknowledged too. Without a
   * record: all that were neither given back nor skipped by an iteration that stopped.
   */
  done(...record: [] | [DeliveredRecord]): void {
    this.#offsets(record).forEach((offset) => { this.#lease.done(offset); });
  }

  /** Gives a record back, or all that are left. On an ordered cursor, all later ones are delivered again too. */
  giveBack(record?: DeliveredRecord, options: Retry = {}): void {
    this.#giveBack(record, delay(options) ?? 0, { untried: false });
  }

  /** Like {@link giveBack}, but this delivery does not count as an attempt. It is for a job that can't run yet. */
  postpone(record?: DeliveredRecord, options: Retry = {}): void {
    this.#giveBack(record, delay(options) ?? 0, { untried: true });
  }

  #giveBack(record: DeliveredRecord | undefined, delayMs: number, how: { untried: boolean }): void {
    const offsets = record === undefined ? this.#offsets([]) : [this.#abandon(record).offset];
    offsets.forEach((offset) => { this.#lease.giveBack(offset, delayMs, how); });
  }

  /** Reports a failed record. After its last attempt it is moved to the dead-letter log; before, it is given back. */
  async fail(record: DeliveredRecord, error: unknown, options: Retry = {}): Promise<Failed> {
    const givenMs = delay(options);
    const found = this.#abandon(record);
    const delayMs = givenMs ?? (this.#source.backsOff ? this.#lease.progress.retryDelayMs(found) : 0);
    return this.#fail(found, error, delayMs, { isLast: found.deliveries >= this.#source.attempts });
  }

  /** Moves a record to the dead-letter log without further attempts. Throws `INVALID` if the worker has no such log. */
  async reject(record: DeliveredRecord, error: unknown): Promise<Failed> {
    if (this.#source.attempts === Infinity) {
      throw invalid("rejecting a record needs the option deadLetter; set it, or acknowledge the record to drop it");
    }
    return this.#fail(this.#abandon(record), error, 0, { isLast: true });
  }

  async #fail(record: DeliveredRecord, error: unknown, delayMs: number, { isLast }: { isLast: boolean }): Promise<Failed> {
    const { offset, deliveries } = record;
    if (this.#abandoned.has(offset)) {
      return "returned";
    }
    if (this.lost) {
      return "lost";
    }
    if (!isLast || this.#lease.over.aborted) {
      this.#lease.giveBack(offset, delayMs);
      return "returned";
    }
    const message = error instanceof Error ? error.message : String(error);
    return this.#source.move(this.#lease, offset, deliveries, message);
  }

  /**
   * Appends results and acknowledges in one atomic step, so that each result is appended exactly once. It acknowledges
   * the same records as {@link done}. If the claim is lost, or one of the records has exceeded its time limit, it
   * appends nothing and throws `CLAIM_LOST`.
   */
  async append(parts: readonly Part[], ...record: [] | [DeliveredRecord]): Promise<Appended[]> {
    const { progress } = this.#lease;
    const offsets = this.#offsets(record);
    for (const offset of offsets) {
      const overdue = progress.overdue(offset);
      // The record comes again, so a result for it would be appended twice.
      if (overdue !== undefined && !this.#abandoned.has(offset)) {
        throw overdue;
      }
    }
    return progress.whileSettling(offsets, () => this.#append(parts, offsets));
  }

  async #append(parts: readonly Part[], given: readonly number[]): Promise<Appended[]> {
    const lease = this.#lease;
    await lease.flush();
    const offsets = given.filter((offset) => lease.holds(offset));
    if (offsets.length === 0) {
      const kind = lease.isOrdered && lease.over.aborted ? "CLAIM_LOST" : "ALREADY_ACKNOWLEDGED";
      throw lease.lost ?? failure(kind, "NONE", "these records were already acknowledged or given back");
    }
    const done: Span[] = [];
    offsets.forEach((offset) => { addOffset(done, offset); });
    const state = lease.nextState;
    const { leaseMs } = this.#source;
    // On an ordered cursor, the last span acknowledges all earlier ones.
    const acknowledgement = { ...lease.id, done: lease.isOrdered ? done.slice(-1) : done, leaseMs, ...(state === undefined ? {} : { state }) };
    try {
      const appended = await this.#source.append(parts, acknowledgement);
      if (lease.nextState === state) {
        lease.nextState = undefined;
      }
      lease.settled(offsets);
      return appended;
    } catch (error) {
      if (isLoss(error)) {
        lease.end(error);
      }
      throw error;
    }
  }

  /** Stores up to 4 KiB with the cursor, together with the next acknowledgement. */
  setState(state: Content): void {
    field("state", state);
    const { length } = typeof state === "string" ? new TextEncoder().encode(state) : state;
    if (length > MAX_STATE_BYTES) {
      throw invalid(`a state of ${length} bytes is over the limit of ${MAX_STATE_BYTES}; nothing was changed`);
    }
    this.#lease.nextState = state;
    this.#source.stateChanged(state);
  }

  /** @internal The program gets this delivery now. */
  handOver(): void {
    this.#lease.progress.handOver(this.#records);
  }

  /** @internal Waits until the last record is acknowledged, given back or lost. */
  settled(): Promise<void> {
    return this.#lease.untilSettled(this.#records.at(-1)?.offset ?? -1);
  }

  /** The offset of the given record, or those of all. An argument that is `undefined` by mistake is refused. */
  #offsets(given: [] | [DeliveredRecord]): number[] {
    if (given.length === 1) {
      return [this.#find(given[0]).offset];
    }
    return this.#records.map(({ offset }) => offset).filter((offset) => offset < this.#skippedFrom);
  }

  #find(record: Partial<DeliveredRecord> | undefined): DeliveredRecord {
    const offset = record?.offset ?? NaN;
    // Offsets are usually consecutive.
    const guess = this.#records[offset - (this.#records[0]?.offset ?? 0)];
    const found = guess?.offset === offset ? guess : this.#records.find((own) => own.offset === offset);
    if (found === undefined) {
      throw invalid("the argument is not a record of this delivery");
    }
    return found;
  }

  /** The program gives up on a record. That is an error if it has settled the record before. */
  #abandon(record: DeliveredRecord): DeliveredRecord {
    const found = this.#find(record);
    if (this.#lease.progress.overdue(found.offset) !== undefined) {
      this.#abandoned.add(found.offset);
    } else if (!this.#lease.over.aborted && !this.#lease.holds(found.offset)) {
      throw failure("ALREADY_ACKNOWLEDGED", "NONE", `record ${found.offset} was already acknowledged or given back`);
    }
    return found;
  }
}

function delay(options: Retry): number | undefined {
  checkFields("the options for giving back", options, ["delayMs"]);
  const { delayMs } = options;
  if (delayMs === undefined) {
    return undefined;
  }
  checkDelay("delayMs", delayMs);
  return Math.ceil(delayMs);
}
