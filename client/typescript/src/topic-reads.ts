/** Reading all partitions of a topic. The gateway merges them, and its tokens say where each one continues. */
import { checkFields } from "./checks.js";
import { serverEvents } from "./events.js";
import { callJson, query, type Request, type Transport } from "./http.js";
import { readParameters, type ReadOptions } from "./read.js";
import { decode, type LogRecord, type WireRecord } from "./records.js";
import type { Row } from "./rows.js";
import { RANGE, scan, type ScanOptions } from "./scan.js";
import { camel } from "./spelling.js";
import type { Span } from "./tail.js";
import { topicPath } from "./topics.js";

/** A record of a topic. Compaction leaves gaps between the offsets of a partition. */
export interface TopicRecord extends LogRecord {
  partition: number;
}

/** A record of a topic's tail. */
export interface TailedTopicRecord extends TopicRecord {
  /** Store it with your results, and give it to {@link TopicTailOptions.after}. It has an offset for each partition. */
  id: string;
}

/** The newest row of a key among all partitions. */
export interface TopicRow extends Row {
  partition: number;
}

/** What to read. The default start is the oldest record of each partition. */
export type TopicReadOptions = Pick<ReadOptions, "since" | "maxStalenessMs" | "signal">;

/** Where a topic's tail starts. Partitions that are added later start at their oldest record. */
export interface TopicTailOptions extends TopicReadOptions, Pick<ReadOptions, "onTrimmed"> {
  /** Default: `"end"`, unless `since` is set. */
  from?: "oldest" | "end";
  /** Continue after the record with this id. */
  after?: string;
  /** With `onTrimmed: "skip"`: called with the offsets that were skipped. */
  onGap?: (gap: Span & { partition: number }) => void;
}

/** Which rows to list. Positions, bookmarks and incarnations belong to one partition. */
export type TopicScanOptions = Omit<ScanOptions, "position" | "bookmark" | "incarnation">;

interface Page {
  records: (WireRecord & { partition: number })[];
  next_page: string;
  at_end: boolean;
}

export async function* readTopic(transport: Transport, topic: string, options: TopicReadOptions): AsyncGenerator<TopicRecord, void, void> {
  checkFields("the options of readTopic", options, ["since", "maxStalenessMs", "signal"]);
  let page: Page | undefined;
  do {
    const path = `${topicPath(topic)}/records${query({ ...readParameters(options), page: page?.next_page })}`;
    const request: Request = { method: "GET", path, repeatable: true, signal: options.signal };
    page = await callJson<Page>(transport, request);
    yield* page.records.map((record) => ({ ...decode(record), partition: record.partition }));
  } while (!page.at_end);
}

export async function* tailTopic(
  transport: Transport,
  topic: string,
  options: TopicTailOptions,
): AsyncGenerator<TailedTopicRecord, void, void> {
  checkFields("the options of tailTopic", options, ["from", "since", "after", "onTrimmed", "onGap", "maxStalenessMs", "signal"]);
  const { from, after, signal, ...others } = options;
  const path = `${topicPath(topic)}/tail${query({ ...readParameters(others), from })}`;
  for await (const { name, id = "", data } of serverEvents(transport, { path, after, timesOut: true, signal })) {
    if (name === "gap") {
      options.onGap?.(camel(JSON.parse(data)) as Span & { partition: number });
    } else if (name === "message") {
      const { partition, records } = JSON.parse(data) as { partition: number; records: WireRecord[] };
      const idAt = idsWithin(id, partition);
      yield* records.map((record) => ({ ...decode(record), partition, id: idAt(record.offset + 1) }));
    }
  }
}

/** An id has `OFFSET@INCARNATION` for each partition, with commas in between. The result replaces one offset. */
function idsWithin(id: string, partition: number): (nextOffset: number) => string {
  const places = id.split(",");
  const head = [...places.slice(0, partition), ""].join(",");
  const rest = places.slice(partition).join(",").replace(/^\d+/, "");
  return (nextOffset) => `${head}${nextOffset}${rest}`;
}

export function scanTopic(transport: Transport, topic: string, options: TopicScanOptions): AsyncGenerator<TopicRow, void, void> {
  checkFields("the options of scanTopic", options, [...RANGE, "maxStalenessMs", "signal"]);
  return scan(transport, topicPath(topic), options) as AsyncGenerator<TopicRow, void, void>;
}
