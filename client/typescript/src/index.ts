/**
 * The client of Quorate for Node and browsers. It speaks to `quorate gateway`.
 *
 * - `client.ts`: {@link Quorate}, with everything that can be called
 * - `append.ts`, `writer.ts`, `atomic.ts`: appends, exactly once: alone, batched in order, or to several logs
 * - `read.ts`, `tail.ts`, `events.ts`: reading a page, and following a log across lost connections
 * - `table.ts`, `rows.ts`, `scan.ts`, `follow.ts`, `cache.ts`: a table: reading its rows, following them, keeping them in memory
 * - `key-order.ts`: writes of one key keep their order
 * - `logs.ts`, `cursors.ts`, `claims.ts`: the single calls for logs, cursors and claims
 * - `worker.ts`, `worker-options.ts`, `delivery.ts`: a worker, and the records that it hands to the program
 * - `lease.ts`, `claim-size.ts`, `missed.ts`, `outages.ts`, `turns.ts`: a worker's bookkeeping
 * - `progress.ts`, `job-clocks.ts`, `retry-delay.ts`: which jobs have begun, their time limits, and when they come again
 * - `lock-request.ts`, `lock.ts`, `lock-lease.ts`: taking a lock, holding it, and renewing it
 * - `topics.ts`, `topic-producer.ts`, `partitioner.ts`: the single calls for topics, and appending by key
 * - `topic-reads.ts`, `partitioned-tables.ts`: reading all partitions, and letting the gateway find a key's partition
 * - `warnings.ts`: telling a program that a call leaves out partitions or compacted records
 * - `schedule.ts`: records that are appended later
 * - `topic-worker.ts`, `partition-worker.ts`, `topic-cursors.ts`: a worker that shares a topic's partitions with others
 * - `http.ts`: one request, its timeout, and whether to send it again
 * - `records.ts`, `errors.ts`, `checks.ts`, `spelling.ts`: data as programs see it and on the wire
 */
export type { AckLevel, Appended, AppendOptions, Conditions, Durability } from "./append.js";
export type { AppendMultiOptions, Check, KeyCondition, Part } from "./atomic.js";
export type { Cache, Cached, CachedMany, CacheOptions } from "./cache.js";
export type {
  Acknowledgement,
  Claimed,
  ClaimOptions,
  DeadLetter,
  DeadLetterPolicy,
  DeliveredRecord,
  Missed,
} from "./claims.js";
export { Quorate } from "./client.js";
export type { Options, ProducerOptions } from "./client.js";
export type { Cursor, CursorJobs, CursorMode, CursorQuery, CursorSettings, Hold, ListedCursor, Place } from "./cursors.js";
export type { Delivery, Failed, Retry } from "./delivery.js";
export { QuorateError } from "./errors.js";
export type { Effect, Problem } from "./errors.js";
export type { Change, FollowOptions } from "./follow.js";
export type { InPartition } from "./http.js";
export type { Lock } from "./lock.js";
export type { LockOptions, TryLockOptions } from "./lock-request.js";
export type { AvailableLogs, Fenced, FenceOptions, Log, LogSettings, Retention, TableInfo, TableLimits, TrimOptions } from "./logs.js";
export { partitionFor } from "./partitioner.js";
export type { Freshness, LogState, Page, ReadOptions, Start } from "./read.js";
export { withKey } from "./records.js";
export type { Content, Header, LogRecord, NewHeaders, NewRecord, RecordDetails, Ttl, Value } from "./records.js";
export type { RetryDelay } from "./retry-delay.js";
export type { DeletedRows, DeletePrefixOptions, Found, FoundMany, GetOptions, Row } from "./rows.js";
export type { ScanOptions } from "./scan.js";
export type { Schedule, Scheduled, ScheduleOptions } from "./schedule.js";
export type { Table, WriteOptions } from "./table.js";
export type { Span, State, TailedRecord, TailOptions } from "./tail.js";
export type { Sent, TopicProducer, TopicProducerOptions } from "./topic-producer.js";
export type {
  TailedTopicRecord,
  TopicReadOptions,
  TopicRecord,
  TopicRow,
  TopicScanOptions,
  TopicTailOptions,
} from "./topic-reads.js";
export type { TopicWorker, TopicWorkerOptions } from "./topic-worker.js";
export type { ConsumerGroup, Partition, Rewound, Topic, Topics, TopicSettings, TopicSummary } from "./topics.js";
export type { Worker } from "./worker.js";
export type { WorkerOptions } from "./worker-options.js";
export type { Producer } from "./writer.js";
export type { OtherGateway } from "./gateways.js";
