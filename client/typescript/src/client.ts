import {
  type Appended,
  type AppendOptions,
  appendPath,
  conditionHeaders,
  CONDITIONS,
  type Conditions,
  DURABILITY,
  type Durability,
  randomId,
  sendRecords,
} from "./append.js";
import { type AppendMultiOptions, AtomicAppends, type Check, type Part } from "./atomic.js";
import { checkFields } from "./checks.js";
import { acknowledge, type Acknowledgement, claim, type Claimed, type ClaimOptions } from "./claims.js";
import * as cursors from "./cursors.js";
import { invalid } from "./errors.js";
import { Gateways, type OtherGateway } from "./gateways.js";
import type { InPartition, Transport } from "./http.js";
import type { Lock } from "./lock.js";
import { type LockOptions, LockRequest, type TryLockOptions } from "./lock-request.js";
import * as logs from "./logs.js";
import { type Freshness, type Page, read, type ReadOptions } from "./read.js";
import { encodeAll, type NewRecord } from "./records.js";
import { Schedule } from "./schedule.js";
import { Table } from "./table.js";
import { tail, type TailedRecord, type TailOptions } from "./tail.js";
import { TopicProducer, type TopicProducerOptions } from "./topic-producer.js";
import * as topicReads from "./topic-reads.js";
import { TopicWorker, type TopicWorkerOptions } from "./topic-worker.js";
import * as topics from "./topics.js";
import { Warnings } from "./warnings.js";
import { Worker } from "./worker.js";
import { checkOptions, type WorkerOptions } from "./worker-options.js";
import { type Producer, Writer } from "./writer.js";

/** Settings of a client. By default, appends wait for a quorum and have no receipt. */
export interface Options extends Durability {
  /**
   * From `quorate access token`, or a JWT from an identity provider. Without one, the gateway decides. A function is called
   * for each request, so it can return a renewed token, with which open streams continue too.
   */
  token?: string | (() => string | Promise<string>);
  /**
   * Further gateways of the same cluster, or of linked sites. The client turns to the next one when a gateway is down,
   * can't reach its cluster, or reports that a log is read-only.
   */
  otherGateways?: readonly (string | URL | OtherGateway)[];
  /** How long a call may take, retries included. Default: 30 s. */
  timeoutMs?: number;
  /** In place of the global `fetch`. */
  fetch?: typeof fetch;
}

/** Settings of a producer. */
export type ProducerOptions = Durability & InPartition & Omit<Conditions, "expectedOffset">;

/**
 * A client of one gateway.
 *
 * ```ts
 * const quorate = new Quorate("http://127.0.0.1:7180");
 * await quorate.putLog("orders");
 * await quorate.append("orders", ["first", "second"]);
 * for await (const record of quorate.tail("orders", { from: 0 })) {
 *   console.log(record.offset, record.value);
 * }
 * ```
 */
export class Quorate {
  readonly #transport: Transport;
  readonly #durability: Durability;
  readonly #atomic: AtomicAppends;
  readonly #warnings = new Warnings();
  /** By path, which includes the durability and the partition. */
  readonly #writers = new Map<string, Writer>();

  constructor(url: string | URL, options: Options = {}) {
    checkFields("the options of a client", options, ["token", "timeoutMs", ...DURABILITY, "fetch", "otherGateways"]);
    const { token } = options;
    const timeoutMs = options.timeoutMs ?? 30_000;
    if (typeof timeoutMs !== "number" || !(timeoutMs > 0)) {
      throw invalid(`timeoutMs must be a positive number, not the ${typeof timeoutMs} ${timeoutMs}`);
    }
    this.#durability = { ...options };
    this.#atomic = new AtomicAppends(this.#durability);
    this.#transport = {
      gateways: new Gateways(url, token, options.otherGateways ?? []),
      timeoutMs,
      // Browsers want it to be called without an object.
      fetch: options.fetch ?? ((...request) => fetch(...request)),
    };
  }

  /**
   * Appends one record or several, exactly once, and returns when they are on the disks of a majority. Calls for the
   * same log keep their order and are sent together, unless they have conditions, a key, a signal or another durability.
   *
   * A topic with several partitions refuses keyed records and an expected offset: use {@link topicProducer}, or name the partition.
   */
  async append(log: string, records: NewRecord | readonly NewRecord[], options: AppendOptions = {}): Promise<Appended> {
    const own = [...CONDITIONS, "idempotencyKey", "signal"] as const;
    checkFields("the options of append", options, [...own, ...DURABILITY, "partition"]);
    const path = appendPath(log, options, this.#durability);
    if (own.some((name) => options[name] !== undefined)) {
      const headers = { "Idempotency-Key": options.idempotencyKey ?? randomId(), ...conditionHeaders(options) };
      return sendRecords(this.#transport, path, headers, encodeAll(records), options.signal);
    }
    const writer = this.#writers.get(path) ?? new Writer(this.#transport, path);
    this.#writers.set(path, writer);
    return writer.append(records);
  }

  /** Returns a producer, whose appends keep their order and all have these settings, such as a writer epoch. */
  producer(log: string, options: ProducerOptions = {}): Producer {
    checkFields("the options of producer", options, ["writerEpoch", "incarnation", ...DURABILITY, "partition"]);
    return new Writer(this.#transport, appendPath(log, options, this.#durability), conditionHeaders(options));
  }

  /**
   * Appends to several logs exactly once: to all of them, or to none. Returns a result for each part. The logs must be
   * in one group: put the same `{tag}` into their names.
   */
  appendMulti(parts: readonly (Part | Check)[], options: AppendMultiOptions = {}): Promise<Appended[]> {
    return this.#atomic.append(this.#transport, parts, options);
  }

  /** Reads records that the log has, or waits for the next one. For several partitions, use {@link readTopic}. */
  read(log: string, options: ReadOptions = {}): Promise<Page> {
    return read(this.#transport, log, options);
  }

  /**
   * Follows a log: yields every record once and in order, also when connections, gateways and nodes fail. It
   * ends when you leave the loop, or with the error of `signal`. Without a start, it yields only new records.
   */
  tail(log: string, options: TailOptions = {}): AsyncGenerator<TailedRecord, void, void> {
    return tail(this.#transport, log, options);
  }

  /** Returns a handle for the rows of a table, or of one of its partitions. `putLog(name, { table: {} })` creates a table. */
  table(name: string, options: InPartition = {}): Table {
    checkFields("the options of table", options, ["partition"]);
    return new Table(this.#warnings.watch(this.#transport, name), this.#atomic, name, options.partition);
  }

  /** Returns a handle for the records that are appended to a log or a topic at a later time. */
  schedule(log: string): Schedule {
    return new Schedule(this.#transport, log);
  }

  /** Opens a worker on a cursor, which is created if it is missing. Each record is delivered until it is acknowledged. */
  async consume(log: string, cursor: string, options: WorkerOptions = {}): Promise<Worker> {
    checkOptions(options);
    return Worker.open(this.#warnings.watchWorker(this.#transport, log, options.partition), this.#atomic, log, cursor, options);
  }

  /** Claims records of a cursor. Unlike {@link consume}, this leaves renewing and acknowledging to the caller. */
  claim(log: string, cursor: string, options: ClaimOptions = {}): Promise<Claimed> {
    return claim(this.#transport, log, cursor, options);
  }

  /** Acknowledges records of a claim, gives them back, or renews the lease. */
  acknowledge(log: string, cursor: string, acknowledgement: Acknowledgement): Promise<{ cursorOffset: number }> {
    return acknowledge(this.#transport, log, cursor, acknowledgement);
  }

  /**
   * Waits for the lock with this name, and keeps it until it is released or lost. It excludes the holders in all SDKs,
   * and `quorate lock`. Once the cluster has answered, this also waits out outages. Locks are not reentrant, and
   * waiters get them in no particular order.
   */
  async lock(name: string, options: LockOptions = {}): Promise<Lock> {
    return new LockRequest(this.#transport, name, options).acquire();
  }

  /** Like {@link lock}, but returns `undefined` if the lock is still taken after `waitMs`. By default it tries once. */
  async tryLock(name: string, options: TryLockOptions = {}): Promise<Lock | undefined> {
    checkFields("the options of tryLock", options, ["waitMs", "leaseMs", "holder", "signal"]);
    const { waitMs = 0, ...rest } = options;
    return new LockRequest(this.#transport, name, rest).acquireWithin(waitMs);
  }

  /** Returns the cursors of a log, by name. For several partitions, use {@link listCursors}. */
  cursors(log: string, options: InPartition = {}): Promise<cursors.Cursor[]> {
    return cursors.describeCursors(this.#transport, log, options);
  }

  /** Yields the cursors of many logs, sorted by log and then by name. */
  listCursors(query: cursors.CursorQuery = {}): AsyncGenerator<cursors.ListedCursor, void, void> {
    return cursors.listCursors(this.#transport, query);
  }

  /** Describes a cursor. In a topic with several partitions, name one. */
  cursor(log: string, cursor: string, options: InPartition = {}): Promise<cursors.Cursor> {
    return cursors.describeCursor(this.#transport, log, cursor, options);
  }

  /** Creates a cursor, or changes the one that exists, in all partitions of a topic. The result describes the first. */
  putCursor(log: string, cursor: string, settings: cursors.CursorSettings = {}, options: InPartition = {}): Promise<cursors.Cursor> {
    return cursors.putCursor(this.#transport, log, cursor, settings, options);
  }

  /** Moves a cursor that exists, in all partitions of a topic; an offset needs one partition. Its workers lose their claims. */
  async moveCursor(log: string, cursor: string, to: cursors.Place, options: InPartition = {}): Promise<cursors.Cursor> {
    if (!["string", "number"].includes(typeof to)) {
      throw invalid('a cursor can be moved to "oldest", "end" or an offset');
    }
    checkFields("the options of moveCursor", options, ["partition"]);
    const { mode } = await this.cursor(log, cursor, { partition: options.partition ?? 0 });
    return this.putCursor(log, cursor, { mode, to }, options);
  }

  /** Deletes a cursor, in all partitions of a topic. Its workers end with `CURSOR_NOT_FOUND`. */
  deleteCursor(log: string, cursor: string, options: InPartition = {}): Promise<void> {
    return cursors.deleteCursor(this.#transport, log, cursor, options);
  }

  /** Creates a topic, or changes the settings of the one that exists. That must have the same number of partitions. */
  putTopic(topic: string, settings: topics.TopicSettings = {}): Promise<topics.Topic> {
    return topics.changeTopic(this.#transport, "PUT", topic, settings);
  }

  /** Changes the settings of a topic, or adds partitions. With more partitions, most keys move to another one. */
  updateTopic(topic: string, settings: topics.TopicSettings): Promise<topics.Topic> {
    return topics.changeTopic(this.#transport, "PATCH", topic, settings);
  }

  /** Describes a topic, with its partitions and the lag of each consumer group. */
  topic(topic: string): Promise<topics.Topic> {
    return topics.describeTopic(this.#transport, topic);
  }

  /** Lists the topics whose names begin with `prefix`, including plain logs. */
  topics(prefix = ""): Promise<topics.Topics> {
    return topics.listTopics(this.#transport, prefix);
  }

  /** Deletes a topic with all its partitions. */
  deleteTopic(topic: string): Promise<void> {
    return topics.deleteTopic(this.#transport, topic);
  }

  /** Yields the records that a topic has, including those that compaction has kept. Each partition's are in order. */
  readTopic(topic: string, options: topicReads.TopicReadOptions = {}): AsyncGenerator<topicReads.TopicRecord, void, void> {
    return topicReads.readTopic(this.#transport, topic, options);
  }

  /**
   * Like {@link tail}, for all partitions of a topic over one connection. It notices added partitions. If it can't
   * continue within the client's timeout, it throws an error that names the partition.
   */
  tailTopic(topic: string, options: topicReads.TopicTailOptions = {}): AsyncGenerator<topicReads.TailedTopicRecord, void, void> {
    return topicReads.tailTopic(this.#transport, topic, options);
  }

  /**
   * Like {@link Table.scan}, for all partitions of a topic. A key that is in several appears once, with its newest row.
   * The rows are not from one state.
   */
  scanTopic(topic: string, options: topicReads.TopicScanOptions = {}): AsyncGenerator<topicReads.TopicRow, void, void> {
    return topicReads.scanTopic(this.#transport, topic, options);
  }

  /** Moves a cursor in all partitions, and creates it where it is missing. Its workers lose their claims. */
  rewindTopic(topic: string, cursor: string, to: "oldest" | "end" | Date): Promise<topics.Rewound[]> {
    return topics.rewindTopic(this.#transport, topic, cursor, to);
  }

  /** Returns a producer that sends each record to the partition of its key, as Kafka's Java client does. */
  async topicProducer(topic: string, options: TopicProducerOptions = {}): Promise<TopicProducer> {
    checkFields("the options of topicProducer", options, ["writerEpoch", ...DURABILITY]);
    const partitionCount = await topics.countPartitions(this.#transport, topic);
    return new TopicProducer(this.#transport, topic, partitionCount, options, this.#durability);
  }

  /**
   * Opens a worker that processes a topic in order by key. Workers with the same cursor name share its partitions evenly,
   * and rebalance when one joins, is closed or dies.
   */
  consumeTopic(topic: string, cursor: string, options: TopicWorkerOptions = {}): Promise<TopicWorker> {
    return TopicWorker.open(this.#transport, this.#atomic, topic, cursor, options);
  }

  /** Creates a log, or changes the given settings and limits of the one that exists. */
  putLog(log: string, settings: logs.LogSettings = {}): Promise<logs.Log> {
    return logs.putLog(this.#transport, log, settings);
  }

  /** Changes only the given retention limits of a log, or of all partitions of a topic. `null` removes one. */
  updateRetention(log: string, limits: logs.Retention, options: InPartition = {}): Promise<logs.Log> {
    return logs.updateRetention(this.#transport, log, limits, options);
  }

  /** Describes a log, or a topic's first. At a mirror, `{ bookmark, maxStalenessMs: "any" }` waits until the mirror has an append. */
  log(log: string, options: Freshness & InPartition = {}): Promise<logs.Log> {
    return logs.describeLog(this.#transport, log, options);
  }

  /** Yields all logs whose names begin with `prefix`, by name. */
  logs(prefix = ""): AsyncGenerator<logs.Log, void, void> {
    return logs.listLogs(this.#transport, prefix);
  }

  /**
   * Like `logs`, but leaves out the groups that stay unavailable for half of the gateway's timeout, and names them. A log
   * that is not listed may exist in one of those groups.
   */
  availableLogs(prefix = ""): Promise<logs.AvailableLogs> {
    return logs.listAvailableLogs(this.#transport, prefix);
  }

  /** Starts a new writer epoch. From then on, the log, or each partition of the topic, refuses appends without it. */
  fence(log: string, options: logs.FenceOptions = {}): Promise<logs.Fenced> {
    return logs.fence(this.#transport, log, options);
  }

  /** Deletes the records before an offset. In a topic with several partitions, name one. */
  trim(log: string, beforeOffset: number, options: logs.TrimOptions = {}): Promise<{ startOffset: number }> {
    return logs.trim(this.#transport, log, beforeOffset, options);
  }

  /** Deletes a log, or all partitions of a topic; with an incarnation, only that one and no later one. */
  deleteLog(log: string, incarnation?: string, options: InPartition = {}): Promise<void> {
    return logs.deleteLog(this.#transport, log, incarnation, options);
  }
}
