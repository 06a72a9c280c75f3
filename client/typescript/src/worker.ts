import { randomId } from "./append.js";
import type { AtomicAppends } from "./atomic.js";
import { ClaimSize } from "./claim-size.js";
import {
  acknowledge,
  claim,
  type Claimed,
  type ClaimOptions,
  type DeadLetter,
  type DeliveredRecord,
  moveToDeadLetters,
} from "./claims.js";
import { Delivery, type Failed, type Source } from "./delivery.js";
import { isKind, QuorateError } from "./errors.js";
import { partitionLog, sleep, type Transport } from "./http.js";
import { type Holder, isLoss, Lease } from "./lease.js";
import { MissedRecords } from "./missed.js";
import { Outages } from "./outages.js";
import { type Page, read, type ReadOptions } from "./read.js";
import type { Content } from "./records.js";
import type { Turn, Turns } from "./turns.js";
import type { WorkerOptions } from "./worker-options.js";

/** The longest that one request waits for records. */
const WAIT_MS = 5_000;

/** The shortest time between two claims that wait, in case the gateway answers early. */
const POLL_MS = 100;

/**
 * The number of records of an ordered cursor that are delivered one by one, starting with a record's last attempt. A
 * crash counts against the first unacknowledged record, but a later one may have caused it.
 */
const SUSPECTS = 1000;

/** The gateway keeps 1,024 bytes of an error. This only keeps the request small. */
const MAX_ERROR_LENGTH = 2048;

/** The time between two claims on a partition. They don't wait at the gateway, because partitions claim in turn. */
const HANDOVER_MS = 500;

/** The partition of a topic that a worker serves. */
export interface Share {
  partition: number;
  /** Its records include those that compaction has kept, so their offsets have gaps. */
  compacted: boolean;
  /** Limits its deliveries, so that neither the other partitions nor a handover wait for long. */
  size: ClaimSize;
  /** Set if attempts are limited. */
  turns: Turns | undefined;
}

/** Works on the records of a cursor. It waits out outages of any length. Leaving a loop over it closes it. */
export class Worker implements AsyncIterable<Delivery> {
  readonly #transport: Transport;
  readonly #log: string;
  readonly #cursor: string;
  readonly #options: WorkerOptions;
  readonly #share: Share | undefined;
  readonly #leaseMs: number;
  readonly #outages: Outages;
  readonly #missed: MissedRecords;
  readonly #source: Source;
  readonly #holder: Holder;
  readonly #size = new ClaimSize();
  readonly #leases = new Set<Lease>();
  readonly #stopping = new AbortController();
  #deliveries: AsyncGenerator<Delivery, void, void> | undefined;
  #attempt = randomId();
  /** Kept while a record of a partition has its last attempt. */
  #turn: Turn | undefined;
  /** The last claim has no answer, so the cluster may have handed out records. */
  #claiming = false;
  /** A loss that `flush` has not reported yet. */
  #lost: QuorateError | undefined;
  /** An error in the background, which ends the worker. */
  #failed: { error: unknown } | undefined;
  #closed: Promise<void> | undefined;
  /** That the cursor is full has been reported, and no new records have been claimed since. */
  #isFull = false;
  #deadLetters = 0;
  #state: Content = "";

  private constructor(
    transport: Transport,
    atomic: AtomicAppends,
    log: string,
    cursor: string,
    options: WorkerOptions,
    share?: Share,
  ) {
    this.#outages = new Outages((error) => { this.#notify(options.onOutage, error); });
    this.#missed = new MissedRecords((missed) => { this.#notify(options.onMissed, missed); });
    // The worker of a topic tracks the outages of all its partitions.
    this.#transport = { outages: this.#outages, ...transport };
    this.#share = share;
    this.#log = log;
    this.#cursor = cursor;
    this.#options = options;
    this.#leaseMs = options.leaseMs ?? 30_000;
    this.#holder = {
      leaseMs: this.#leaseMs,
      jobs: {
        retryDelay: { ...options.retryDelay },
        timeoutMs: options.jobTimeoutMs,
        timedOut: (record) => { this.#notify(options.onJobTimeout, record); },
      },
      acknowledge: (acknowledgement) => acknowledge(this.#transport, log, cursor, acknowledgement),
      ended: (lease, error) => { this.#ended(lease, error); },
    };
    this.#source = {
      log,
      partition: share?.partition ?? options.partition ?? 0,
      leaseMs: this.#leaseMs,
      attempts: options.deadLetter?.attempts ?? Infinity,
      backsOff: options.retryDelay !== undefined,
      stopping: this.#stopping.signal,
      append: (parts, done) => atomic.append(this.#transport, parts, { acknowledgements: [{ log, cursor, ...done }] }),
      move: (lease, offset, attempts, error) => this.#move(lease, offset, attempts, error),
      state: () => this.#state,
      stateChanged: (state) => { this.#state = state; },
    };
  }

  /** @internal */
  static async open(
    transport: Transport,
    atomic: AtomicAppends,
    log: string,
    cursor: string,
    options: WorkerOptions,
  ): Promise<Worker> {
    const { shared, start = "oldest", signal } = options;
    const worker = new Worker(transport, atomic, partitionLog(log, options.partition), cursor, options);
    const create = { mode: shared === true ? "shared" : "ordered", start } as const;
    worker.#deliveries = worker.#run(await worker.#claim({ create, ...(signal && { signal }) }));
    worker.#outages.unlimited = !worker.#stopping.signal.aborted;
    signal?.addEventListener("abort", worker.#stop);
    if (signal?.aborted === true) {
      worker.#stop();
    }
    return worker;
  }

  /** @internal The cursor exists already. The first call of `next` claims it. */
  static ofPartition(
    transport: Transport,
    atomic: AtomicAppends,
    log: string,
    cursor: string,
    options: WorkerOptions,
    share: Share,
  ): Worker {
    const worker = new Worker(transport, atomic, log, cursor, options, share);
    worker.#deliveries = worker.#runPartition(share);
    options.signal?.addEventListener("abort", worker.#stop);
    return worker;
  }

  /** @internal Has the same effect as the signal in the options. */
  stop(): void {
    this.#stop();
  }

  /** The number of records that this worker has moved to the dead-letter log. */
  get deadLetters(): number {
    return this.#deadLetters;
  }

  /** What {@link Delivery.setState} has stored with the cursor, also in another worker. */
  get state(): Content {
    return this.#state;
  }

  /**
   * Waits for the next records, or returns `undefined` once the worker is stopping. Records that are neither
   * acknowledged nor given back stay with this worker until it is closed.
   */
  async next(): Promise<Delivery | undefined> {
    let delivery: Delivery | undefined;
    try {
      if (!this.#stopping.signal.aborted) {
        delivery = (await this.#deliveries?.next())?.value ?? undefined;
      }
    } catch (error) {
      if (error !== this.#stopping.signal.reason) {
        this.#fail(error);
      }
    }
    this.#throwIfFailed();
    return delivery;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Delivery, void, void> {
    try {
      for (let delivery = await this.next(); delivery !== undefined; delivery = await this.next()) {
        yield delivery;
      }
    } finally {
      await this.close();
    }
  }

  /** Waits until the cluster has all acknowledgements. Throws if a claim was lost since the last call. */
  async flush(): Promise<void> {
    await this.#flushAll();
    this.#throwIfFailed();
    const lost = this.#lost;
    this.#lost = undefined;
    if (lost !== undefined) {
      throw lost;
    }
  }

  /** Sends the last acknowledgements and gives back the other records. Those not tried don't count as delivered. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#stop();
    this.#options.signal?.removeEventListener("abort", this.#stop);
    await this.#deliveries?.return();
    this.#turn?.endAfter(0);
    try {
      await Promise.all([...this.#leases].map((lease) => lease.release()));
      if (this.#claiming && this.#failed === undefined) {
        await this.#releaseUnanswered();
      }
    } catch (error) {
      this.#fail(error);
    }
    this.#throwIfFailed();
  }

  /** Repeats a claim that has no answer, to give it back. */
  async #releaseUnanswered(): Promise<void> {
    try {
      const [, lease] = await this.#claim({});
      await lease?.release();
    } catch (error) {
      // No work is lost: if there is such a claim, its lease expires.
      if (!isLoss(error) && !(error instanceof QuorateError && error.problem.retryable)) {
        throw error;
      }
    }
  }

  readonly #stop = (): void => {
    this.#outages.unlimited = false;
    this.#stopping.abort();
  };

  #fail(error: unknown): void {
    this.#failed ??= { error };
    this.#stop();
  }

  #throwIfFailed(): void {
    if (this.#failed !== undefined) {
      throw this.#failed.error;
    }
  }

  /** Calls one of the program's callbacks. If it throws, the worker ends with that error. */
  #notify<T>(callback: ((event: T) => void) | undefined, event: T): void {
    try {
      callback?.(event);
    } catch (error) {
      this.#fail(error);
    }
  }

  #ended(lease: Lease, error: unknown): void {
    this.#leases.delete(lease);
    if (isKind(error, "CLAIM_LOST")) {
      this.#lost = error;
      this.#notify(this.#options.onLost, error);
    } else if (error !== undefined) {
      this.#fail(error);
    }
  }

  async #flushAll(): Promise<void> {
    await Promise.all([...this.#leases].map((lease) => lease.flush()));
  }

  async #claim(how: Pick<ClaimOptions, "create" | "waitMs" | "signal">): Promise<[Claimed, Lease | undefined]> {
    const { shared, worker, deadLetter, maxRecords = shared === true ? this.#size.size : undefined } = this.#options;
    this.#claiming = true;
    const claimed = await claim(this.#transport, this.#log, this.#cursor, {
      ...how,
      attempt: this.#attempt,
      leaseMs: this.#leaseMs,
      compacted: this.#share?.compacted ?? false,
      ...(worker === undefined ? {} : { worker }),
      ...(maxRecords === undefined ? {} : { maxRecords }),
      // The gateway would move records in one step, which needs both logs in one group.
      ...(deadLetter && !this.#share && { deadLetter: { ...deadLetter, check: how.create !== undefined } }),
    });
    this.#claiming = false;
    this.#state = claimed.state;
    this.#missed.claimed(claimed.missed);
    this.#noteFull(claimed);
    claimed.deadLetters.forEach((moved) => { this.#moved(moved); });
    if (claimed.claim === null) {
      return [claimed, undefined];
    }
    this.#attempt = randomId();
    const lease = new Lease(this.#holder, claimed.claim, claimed);
    this.#leases.add(lease);
    lease.settled(claimed.deadLetters.map(({ offset }) => offset));
    return [claimed, lease];
  }

  #noteFull({ full, handed }: Claimed): void {
    if (full && !this.#isFull) {
      this.#notify(this.#options.onFull, undefined);
    }
    const hasNewRecords = handed.some(({ deliveries }) => deliveries === 1);
    this.#isFull = full || (this.#isFull && !hasNewRecords);
  }

  async *#runPartition({ turns }: Share): AsyncGenerator<Delivery, void, void> {
    const { signal } = this.#stopping;
    for (;;) {
      this.#turn = await turns?.take();
      signal.throwIfAborted();
      const [claimed, lease] = await this.#claim({ signal });
      this.#turn?.endAfter(claimed.handed[0]?.deliveries === this.#source.attempts ? this.#leaseMs : 0);
      if (lease === undefined) {
        await sleep(Math.min(claimed.retryAfterMs ?? HANDOVER_MS, HANDOVER_MS), signal);
      } else {
        yield* this.#ordered(lease, claimed);
        await this.#flushAll();
        this.#turn?.endAfter(0);
      }
    }
  }

  async *#run([claimed, lease]: [Claimed, Lease | undefined]): AsyncGenerator<Delivery, void, void> {
    const { signal } = this.#stopping;
    for (;;) {
      if (lease === undefined) {
        this.#size.idle();
      } else {
        yield* lease.isOrdered ? this.#ordered(lease, claimed) : this.#shared(lease, claimed);
      }
      // Finished records must not be handed out again.
      await this.#flushAll();
      signal.throwIfAborted();
      // Only a claim after an empty one waits, because only then is the size small enough for records that may be slow.
      const waitMs = lease === undefined ? Math.floor(Math.min(WAIT_MS, this.#leaseMs / 4)) : 0;
      const began = Date.now();
      [claimed, lease] = await this.#claim({ waitMs, signal });
      if (lease === undefined && waitMs > 0) {
        await sleep(Math.max(0, began + POLL_MS - Date.now()), signal);
      }
    }
  }

  async *#ordered(lease: Lease, claimed: Claimed): AsyncGenerator<Delivery, void, void> {
    const { fromOffset = claimed.nextOffset, deliveries = 1 } = claimed.handed[0] ?? {};
    const isLastAttempt = deliveries > 1 && deliveries >= this.#source.attempts;
    const firstOffset = this.#share?.compacted === true ? (claimed.records[0]?.offset ?? fromOffset) : fromOffset;
    const suspectsEnd = isLastAttempt ? firstOffset + SUSPECTS : 0;
    let next = Math.max(fromOffset, claimed.missed?.toOffset ?? 0, ...claimed.deadLetters.map(({ offset }) => offset + 1));
    let { records } = claimed;
    // Later gaps are due to compaction, and hide no record that the worker should have had.
    let trimmedTo = this.#share?.compacted === true ? next : Infinity;
    while (!lease.over.aborted) {
      const [first] = records;
      if (first === undefined) {
        const { maxRecords } = this.#options;
        const page = await this.#read(lease, { from: next, waitMs: WAIT_MS, ...(maxRecords && { limit: maxRecords }) });
        trimmedTo = this.#share?.compacted === true ? page.startOffset : Infinity;
        // The claim counts the deliveries of its first record, which may come after a compacted gap.
        const counted = next === fromOffset && trimmedTo <= next ? page.records[0]?.offset : fromOffset;
        records = page.records.map((record) => ({ ...record, deliveries: record.offset === counted ? deliveries : 1 }));
        continue;
      }
      if (Math.min(first.offset, trimmedTo) > next) {
        this.#missed.skipped(next, Math.min(first.offset, trimmedTo));
      }
      const most = this.#options.maxRecords ?? this.#share?.size.size ?? records.length;
      const taken = records.splice(0, first.offset < suspectsEnd ? 1 : most);
      next = (taken.at(-1) ?? first).offset + 1;
      yield* this.#deliver(lease, taken);
      if (next < suspectsEnd) {
        await lease.flush();
        this.#turn?.endAfter(0);
      }
    }
  }

  async *#shared(lease: Lease, claimed: Claimed): AsyncGenerator<Delivery, void, void> {
    const began = performance.now();
    const delivered = new Set<number>();
    const deliver = (records: DeliveredRecord[]): AsyncGenerator<Delivery, void, void> => {
      records.forEach(({ offset }) => delivered.add(offset));
      return this.#deliver(lease, records);
    };
    yield* deliver(claimed.records);
    // The rest did not fit into the answer, or was trimmed.
    for (const { fromOffset, toOffset, deliveries } of claimed.handed) {
      const end = toOffset ?? fromOffset;
      for (let from = fromOffset; from < end; from++) {
        if (delivered.has(from) || !lease.holds(from)) {
          continue;
        }
        const { records: page } = await this.#read(lease, { from, limit: end - from });
        for (let trimmed = from; trimmed < Math.min(page[0]?.offset ?? end, end); trimmed++) {
          // The next claim reports it as missed.
          lease.giveBack(trimmed, 0);
        }
        const own = page.filter(({ offset }) => offset < end && !delivered.has(offset) && lease.holds(offset));
        yield* deliver(own.map((record) => ({ ...record, deliveries })));
      }
    }
    if (delivered.size > 0) {
      const kept = [...delivered].filter((offset) => !lease.progress.wasReturned(offset));
      this.#size.worked(Math.max(kept.length, 1), performance.now() - began);
    }
  }

  /** Yields the records, except those that have used up their attempts. */
  async *#deliver(lease: Lease, records: DeliveredRecord[]): AsyncGenerator<Delivery, void, void> {
    const { attempts } = this.#source;
    for (const { offset, deliveries } of records.filter((record) => record.deliveries > attempts)) {
      await this.#move(lease, offset, deliveries - 1, "it was not acknowledged");
    }
    const live = records.filter(({ offset }) => lease.holds(offset));
    if (live.length > 0) {
      this.#stopping.signal.throwIfAborted();
      const delivery = new Delivery(this.#source, lease, live);
      // The delivery of a partition first waits in the worker of its topic.
      if (!this.#share) {
        delivery.handOver();
      }
      yield delivery;
    }
  }

  /** Reads records of a claim. Returns none if the claim ends first. */
  async #read(lease: Lease, options: ReadOptions): Promise<Pick<Page, "records" | "startOffset">> {
    const stopping = this.#stopping.signal;
    stopping.throwIfAborted();
    const either = new AbortController();
    const abort = (): void => { either.abort(); };
    [stopping, lease.over].forEach((signal) => { signal.addEventListener("abort", abort); });
    try {
      const { incarnation } = lease.id;
      const how = { ...options, incarnation, onTrimmed: "skip", maxStalenessMs: 0, signal: either.signal } as const;
      return await read(this.#transport, this.#log, { ...how, partition: 0, compacted: this.#share?.compacted ?? false });
    } catch (error) {
      if (!either.signal.aborted) {
        throw error;
      }
      stopping.throwIfAborted();
      return { records: [], startOffset: 0 };
    } finally {
      [stopping, lease.over].forEach((signal) => { signal.removeEventListener("abort", abort); });
    }
  }

  #move(lease: Lease, offset: number, attempts: number, message: string): Promise<Failed> {
    return lease.progress.whileSettling([offset], () => this.#sendMove(lease, offset, attempts, message));
  }

  async #sendMove(lease: Lease, offset: number, attempts: number, message: string): Promise<Failed> {
    await lease.flush();
    const log = this.#options.deadLetter?.log;
    if (log === undefined || !lease.holds(offset)) {
      return lease.lost === undefined ? "returned" : "lost";
    }
    // Encoding replaces lone surrogates, which the gateway would refuse.
    const error = new TextDecoder().decode(new TextEncoder().encode(message.slice(0, MAX_ERROR_LENGTH)));
    try {
      const move = { ...lease.id, offset, log, attempts, error, ...(this.#share && { any_group: true as const }) };
      const moved = await moveToDeadLetters(this.#transport, this.#log, this.#cursor, move);
      lease.settled([offset]);
      this.#moved(moved);
      return "moved";
    } catch (thrown) {
      if (isKind(thrown, "TRIMMED")) {
        // There is nothing left to move. The next claim reports the record as missed.
        lease.giveBack(offset, 0);
        return "returned";
      }
      if (!isLoss(thrown)) {
        if (this.#share) {
          // The partition would otherwise wait for this record. Its next claim tries to move it again.
          lease.giveBack(offset, 0);
        }
        throw thrown;
      }
      lease.end(thrown);
      return "lost";
    }
  }

  #moved(moved: DeadLetter): void {
    this.#deadLetters++;
    this.#notify(this.#options.onDeadLetter, moved);
  }
}
