import { type Appended, appendPath, conditionHeaders, type Conditions, type Durability } from "./append.js";
import { invalid } from "./errors.js";
import { sleep, type Transport } from "./http.js";
import { partitionFor } from "./partitioner.js";
import { encodeAll, type NewRecord } from "./records.js";
import { countPartitions, REFRESH_MS, route } from "./topics.js";
import { Writer } from "./writer.js";

/** This many records without a key go to one partition before the next has its turn, so that they share requests. */
const UNKEYED_RUN = 64;

/** How long records wait for a newer number of partitions. The group that stores it may be down. */
const REFRESH_WAIT_MS = 200;

/** Settings of a topic's producer. A fence gives all partitions the same writer epoch. */
export type TopicProducerOptions = Durability & Pick<Conditions, "writerEpoch">;

/** Where a record is. The offsets are those in its partition. */
export interface Sent extends Appended {
  partition: number;
}

/**
 * Appends each record to the partition of its key, exactly once. It notices added partitions within a few seconds.
 * Keys then move to other partitions, as in Kafka.
 */
export class TopicProducer {
  readonly #transport: Transport;
  readonly #topic: string;
  readonly #options: TopicProducerOptions;
  readonly #defaults: Durability;
  readonly #writers = new Map<number, Promise<Writer>>();
  #partitions: number;
  #checkedAt = performance.now();
  /** All calls wait for this, and then for their partition's writer, so none overtakes another. */
  #refreshed: Promise<unknown> = Promise.resolve();
  /** Counts the records without a key, from a random start. */
  #unkeyed = Math.floor(Math.random() * 2 ** 32);

  /** @internal */
  constructor(transport: Transport, topic: string, partitions: number, options: TopicProducerOptions, defaults: Durability) {
    this.#transport = transport;
    this.#topic = topic;
    this.#partitions = partitions;
    this.#options = { ...options };
    this.#defaults = defaults;
  }

  /**
   * Returns when the record is durable. Calls for one key keep their order, and those that wait are sent together. A
   * record without a key goes to any partition.
   */
  async send(record: NewRecord): Promise<Sent> {
    if (Array.isArray(record)) {
      throw invalid("send takes one record; call it for each, and wait for them with Promise.all");
    }
    // The caller may reuse the record and its bytes as soon as this call returns its promise.
    const encoded = encodeAll(record);
    const given = typeof record === "object" && "key" in record ? record.key : undefined;
    const key = typeof given === "object" ? Uint8Array.from(given) : given;
    await this.#refresh();
    const partition =
      key === undefined ? Math.floor(this.#unkeyed++ / UNKEYED_RUN) % this.#partitions : partitionFor(key, this.#partitions);
    const writer = await this.#writer(partition);
    return { ...(await writer.appendEncoded(encoded)), partition };
  }

  #refresh(): Promise<unknown> {
    if (performance.now() - this.#checkedAt > REFRESH_MS) {
      this.#checkedAt = performance.now();
      const answered = countPartitions(this.#transport, this.#topic).then(
        (partitionCount) => { this.#partitions = Math.max(this.#partitions, partitionCount); },
        // The last number stays. The partitions report their own failures.
        () => undefined,
      );
      this.#refreshed = this.#refreshed.then(() => Promise.race([answered, sleep(REFRESH_WAIT_MS)]));
    }
    return this.#refreshed;
  }

  #writer(partition: number): Promise<Writer> {
    const writer = this.#writers.get(partition) ?? this.#open(partition);
    this.#writers.set(partition, writer);
    return writer;
  }

  async #open(partition: number): Promise<Writer> {
    try {
      const { log, incarnation } = await route(this.#transport, this.#topic, partition);
      const path = appendPath(log, { ...this.#options, partition: 0 }, this.#defaults);
      return new Writer(this.#transport, path, conditionHeaders({ ...this.#options, incarnation }));
    } catch (error) {
      this.#writers.delete(partition);
      throw error;
    }
  }
}
