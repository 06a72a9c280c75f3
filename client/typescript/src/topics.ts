import { checkFields, typeName } from "./checks.js";
import { type Cursor, toCursor } from "./cursors.js";
import { invalid } from "./errors.js";
import { call, callJson, query, type Request, segment, type Transport } from "./http.js";
import { type Log, toLog, type WireLog } from "./logs.js";
import { timeParameter } from "./read.js";
import { camel } from "./spelling.js";

/** How often producers and workers check whether their topic has grown. */
export const REFRESH_MS = 5_000;

/** Settings of a topic. */
export interface TopicSettings {
  /** This limits how many workers can share the topic. Default for a new topic: 1. */
  partitions?: number;
  /** By Kafka's names, such as `retention.ms`. A missing one stays as it is; `null` gives it its default. */
  settings?: Record<string, string | number | boolean | null>;
  /** Only for `putTopic`: a new topic begins with the cluster's defaults, which may delete records. */
  defaults?: boolean;
}

/** A topic, with the totals of those partitions that are known. Any log is a topic of at least one partition. */
export interface TopicSummary {
  name: string;
  partitionCount: number;
  /** The number of partitions that the totals leave out. */
  missingPartitions: number;
  state: "ready" | "creating" | "configuring" | "deleting";
  /** A mirror or a restore writes it. */
  copy: boolean;
  records: number;
  /** `null` unless the partitions are tables. */
  rows: number | null;
  /** The size of the records and the rows. */
  bytes: number;
  /** How many partitions each group of the cluster has. */
  spread: { group: number; partitions: number }[];
}

/** A partition. Unless it is ready, it has an error in place of its log. */
export interface Partition {
  partition: number;
  state: "ready" | "lost" | "pending" | "deleted" | "unavailable";
  log: Log | null;
  error: string | null;
}

/** A group of Kafka's consumers, or the workers that share a cursor's name. */
export interface ConsumerGroup {
  name: string;
  kind: "kafka" | "cursor";
  /** The number of unacknowledged records. */
  lag: number;
  partitions: { partition: number; lag: number; cursor: Cursor | null }[];
}

/** A description of a topic. */
export interface Topic extends TopicSummary {
  settings: Record<string, string>;
  /** The settings in which some partitions differ from the first, each as a sentence. Missing if there are none. */
  differences?: string[];
  partitions: Partition[];
  consumerGroups: ConsumerGroup[];
  /** The partitions that the lag leaves out. */
  uncountedPartitions: number[];
}

/** The topics of the groups that have answered. */
export interface Topics {
  topics: TopicSummary[];
  /** Partitions whose topic is not listed. */
  strayLogs: string[];
  /** The list is complete if there are none. */
  missingGroups: number[];
}

/** The log of a partition. */
export interface Route {
  log: string;
  incarnation: string;
  /** It is a table, and the gateway can deliver the records that compaction has kept. */
  compacted?: true;
}

/** Where a cursor continues in a partition. */
export interface Rewound {
  partition: number;
  offset: number;
}

export function topicPath(topic: string): string {
  return `/v1/topics/${segment("topic", topic)}`;
}

export async function listTopics(transport: Transport, prefix: string): Promise<Topics> {
  return camel(await callJson(transport, { method: "GET", path: `/v1/topics${query({ prefix })}`, repeatable: true })) as Topics;
}

export async function describeTopic(transport: Transport, topic: string): Promise<Topic> {
  return toTopic(await callJson(transport, { method: "GET", path: topicPath(topic), repeatable: true }));
}

export async function changeTopic(
  transport: Transport,
  method: "PUT" | "PATCH",
  topic: string,
  settings: TopicSettings,
): Promise<Topic> {
  checkFields("the settings of a topic", settings, ["partitions", "settings", "defaults"]);
  return toTopic(await callJson(transport, { method, path: topicPath(topic), repeatable: true }, settings));
}

export async function deleteTopic(transport: Transport, topic: string): Promise<void> {
  await call(transport, { method: "DELETE", path: topicPath(topic), repeatable: false }, () => Promise.resolve());
}

export async function rewindTopic(transport: Transport, topic: string, cursor: string, to: "oldest" | "end" | Date): Promise<Rewound[]> {
  if (to !== "oldest" && to !== "end" && typeName(to) !== "Date") {
    throw invalid('the cursor of a topic can be moved to "oldest", "end" or a Date; an offset belongs to one partition');
  }
  const body = typeof to === "string" ? { to } : { since: timeParameter("the time", to) };
  const request: Request = { method: "PUT", path: `${topicPath(topic)}/cursors/${segment("cursor", cursor)}`, repeatable: true };
  return (await callJson<{ partitions: Rewound[] }>(transport, request, body)).partitions;
}

export async function countPartitions(transport: Transport, topic: string, signal?: AbortSignal): Promise<number> {
  const request: Request = { method: "GET", path: `${topicPath(topic)}/route`, repeatable: true, signal };
  return (await callJson<{ partition_count: number }>(transport, request)).partition_count;
}

export async function route(transport: Transport, topic: string, partition: number, signal?: AbortSignal): Promise<Route> {
  const request: Request = { method: "GET", path: `${topicPath(topic)}/route${query({ partition })}`, repeatable: true, signal };
  return callJson(transport, request);
}

function toTopic(wire: { partitions: (Omit<Partition, "log"> & { log: WireLog | null })[] }): Topic {
  const topic = camel(wire) as Topic;
  for (const partition of topic.consumerGroups.flatMap((group) => group.partitions)) {
    partition.cursor &&= toCursor(partition.cursor);
  }
  return { ...topic, partitions: wire.partitions.map((one) => ({ ...one, log: one.log && toLog(one.log) })) };
}
