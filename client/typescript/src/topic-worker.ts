import { randomId } from "./append.js";
import type { AtomicAppends } from "./atomic.js";
import { cursorPath } from "./cursors.js";
import type { Delivery } from "./delivery.js";
import { invalid } from "./errors.js";
import { sleep, type Transport } from "./http.js";
import { Outages } from "./outages.js";
import { type Member, PartitionWorker } from "./partition-worker.js";
import { checkDeadLetterLog, startAtEnd } from "./topic-cursors.js";
import { countPartitions, REFRESH_MS } from "./topics.js";
import { Turns } from "./turns.js";
import { Worker } from "./worker.js";
import { checkOptions, type WorkerOptions } from "./worker-options.js";

/** Settings of a topic's worker. Its dead-letter log may be in any group. */
export interface TopicWorkerOptions extends Omit<WorkerOptions, "shared" | "partition" | "start" | "onFull"> {
  /** Where a new group starts. Default: `"oldest"`. Partitions that are added later start at their oldest record. */
  start?: "oldest" | "end";
}

/**
 * Works on its share of a topic's partitions. It waits out outages of any length. A partition that is lost counts as
 * one, and doesn't stop the others. Leaving a loop over it closes it.
 *
 * A partition has one delivery at a time: the next one comes when the last record is acknowledged, or one is given back.
 * So the records of a key stay in order even if the program works on several deliveries at once.
 */
export class TopicWorker implements AsyncIterable<Delivery> {
  readonly #options: WorkerOptions;
  readonly #outages: Outages;
  readonly #member: Member;
  readonly #partitions: PartitionWorker[] = [];
  readonly #stopping = new AbortController();
  /** The deliveries that wait for the program, oldest first, each with the function that ends its offer. */
  readonly #offers = new Map<Delivery, (taken: boolean) => void>();
  /** The calls of `next` that wait for an offer. */
  readonly #waiting: (() => void)[] = [];
  #failed: { error: unknown } | undefined;
  #closed: Promise<void> | undefined;

  private constructor(transport: Transport, atomic: AtomicAppends, topic: string, cursor: string, options: WorkerOptions) {
    const leaseMs = options.leaseMs ?? 30_000;
    this.#options = options;
    this.#outages = new Outages((error) => { this.#notify(() => options.onOutage?.(error)); });
    this.#outages.unlimited = true;
    const persistent = { ...transport, outages: this.#outages };
    this.#member = {
      id: randomId(),
      topic,
      cursor,
      leaseMs,
      transport: persistent,
      // It grows with the topic, so that a worker makes about 100 calls a second at most.
      intervalMs: () => Math.ceil(Math.min(leaseMs / 3, Math.max(1000, 10 * this.#partitions.length))),
      open: (log, share, signal) => Worker.ofPartition(persistent, atomic, log, cursor, { ...options, signal }, share),
      offer: (delivery, revoked) => this.#offer(delivery, revoked),
      failed: (error) => { this.#fail(error); },
      turns: (options.deadLetter?.attempts ?? 0) > 1 ? new Turns() : undefined,
    };
  }

  /** @internal */
  static async open(
    transport: Transport,
    atomic: AtomicAppends,
    topic: string,
    cursor: string,
    options: TopicWorkerOptions,
  ): Promise<TopicWorker> {
    const { shared, partition, start = "oldest", deadLetter, signal } = options as WorkerOptions;
    checkOptions(options);
    cursorPath(topic, cursor);
    if (shared === true) {
      throw invalid("a shared cursor keeps no order; the workers of a topic share its partitions");
    }
    if (partition !== undefined) {
      throw invalid("the workers of a topic share its partitions; to work on one partition, use consume");
    }
    if (start !== "oldest" && start !== "end") {
      throw invalid('the workers of a topic start at "oldest" or "end"; an offset belongs to one partition');
    }
    const partitionCount = await countPartitions(transport, topic, signal);
    if (deadLetter !== undefined) {
      if (!Number.isInteger(deadLetter.attempts) || deadLetter.attempts < 1) {
        throw invalid(`deadLetter.attempts must be a positive integer, not ${deadLetter.attempts}`);
      }
      await checkDeadLetterLog(transport, topic, partitionCount, deadLetter.log);
    }
    if (start === "end") {
      await startAtEnd(transport, topic, cursor, partitionCount);
    }
    signal?.throwIfAborted();
    const worker = new TopicWorker(transport, atomic, topic, cursor, options);
    signal?.addEventListener("abort", worker.#stop);
    void worker.#watch(partitionCount);
    return worker;
  }

  /** The partitions that this worker has or is taking over, in ascending order. */
  get partitions(): number[] {
    return this.#partitions.filter(({ worker }) => worker !== undefined).map(({ partition }) => partition);
  }

  /** Waits for the next records of any partition, or returns `undefined` once the worker is stopping. */
  async next(): Promise<Delivery | undefined> {
    while (!this.#stopping.signal.aborted) {
      for (const [delivery, end] of this.#offers) {
        end(true);
        if (!delivery.lost) {
          delivery.handOver();
          return delivery;
        }
      }
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
    this.#throwIfFailed();
    return undefined;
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

  /** {@link Worker.flush} for all partitions of this worker. */
  async flush(): Promise<void> {
    await Promise.all(this.#partitions.flatMap(({ worker }) => worker?.flush() ?? []));
    this.#throwIfFailed();
  }

  /** {@link Worker.close} for all partitions of this worker. The other workers take them over. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    this.#stop();
    this.#options.signal?.removeEventListener("abort", this.#stop);
    await Promise.all(this.#partitions.map((partition) => partition.close().catch((error: unknown) => { this.#fail(error); })));
    this.#throwIfFailed();
  }

  /** Starts all partitions, including those that are added later. */
  async #watch(count: number): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      while (this.#partitions.length < count) {
        this.#partitions.push(new PartitionWorker(this.#member, this.#partitions.length));
      }
      try {
        await sleep(REFRESH_MS, signal);
        count = await countPartitions(this.#member.transport, this.#member.topic, signal);
      } catch {
        // The last number stays. The partitions report their own failures.
      }
    }
  }

  async #offer(delivery: Delivery, revoked: AbortSignal): Promise<boolean> {
    return !revoked.aborted && new Promise((resolve) => {
      const withdraw = (): void => { end(false); };
      const end = (taken: boolean): void => {
        revoked.removeEventListener("abort", withdraw);
        this.#offers.delete(delivery);
        resolve(taken);
      };
      revoked.addEventListener("abort", withdraw);
      this.#offers.set(delivery, end);
      this.#waiting.shift()?.();
    });
  }

  readonly #stop = (): void => {
    this.#outages.unlimited = false;
    this.#stopping.abort();
    this.#partitions.forEach((partition) => { partition.stop(); });
    this.#waiting.splice(0).forEach((wake) => { wake(); });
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
  #notify(callback: () => void): void {
    try {
      callback();
    } catch (error) {
      this.#fail(error);
    }
  }
}
