import { bookmarkAt } from "./append.js";
import { checkFields } from "./checks.js";
import { invalid } from "./errors.js";
import { call, defined, type InPartition, logPath, partitionParameter, query, type Request, type Transport } from "./http.js";
import { decode, type LogRecord, type WireRecord } from "./records.js";

/** Where a read or a tail starts. At most one of `from`, `last` and `since` can be set. */
export interface Start extends InPartition {
  /** Start at this offset. */
  from?: number;
  /** Start with this many of the last records. */
  last?: number;
  /** Start at this time: a `Date`, milliseconds since 1970, RFC 3339 text, or an age such as `"10m"`. */
  since?: Date | number | string;
  /** What to do if the next records were trimmed: fail with `TRIMMED` (the default), or continue after them. */
  onTrimmed?: "fail" | "skip";
  /** In a table, include the old records that compaction has kept. Their offsets have gaps. Default: in a topic. */
  compacted?: boolean;
}

export const START = ["from", "last", "since", "onTrimmed", "partition", "compacted"] as const;

/** What to read. The default start is the oldest record. */
export interface ReadOptions extends Start {
  /** The maximum number of records to return. Default: 1000. */
  limit?: number;
  /** If there is no record yet, wait this long for one. */
  waitMs?: number;
  /** How old the answer may be. 0: it has everything acknowledged before; `"any"`: no limit. */
  maxStalenessMs?: number | "any";
  /** The answer has to include this position, of an append or of an earlier read. */
  position?: string;
  /** The answer has to include this bookmark, of an append or of an earlier read at any site. */
  bookmark?: string;
  /** Read only this log, and not a later one of the same name. */
  incarnation?: string;
  signal?: AbortSignal;
}

/** What an answer has to include. */
export type Freshness = Pick<ReadOptions, "maxStalenessMs" | "bookmark">;

/** Records, and the state of the log that they show. */
export interface Page extends LogState {
  records: LogRecord[];
  /** Where the next read continues. */
  nextOffset: number;
}

/** The state of a log that an answer shows. */
export interface LogState {
  /** The first offset that can be read. */
  startOffset: number;
  /** The offset that the log's next record will get. */
  endOffset: number;
  position: string;
  incarnation: string;
  /** The end of the log. Give it to a later read, at any site, that must not go back in time. */
  bookmark: string;
  /** The answer has everything that was acknowledged longer ago than this. Missing if unknown. */
  ageMs?: number;
}

/** The parameters that reads and tails have in common. */
export function readParameters(options: Start & Freshness): Record<string, string> {
  const { from, last, since, onTrimmed, compacted, maxStalenessMs, bookmark } = options;
  return defined({
    ...partitionParameter(options),
    from,
    last,
    since: timeParameter("since", since),
    compacted: compacted?.toString(),
    on_trimmed: onTrimmed === "fail" ? undefined : onTrimmed,
    max_staleness: typeof maxStalenessMs === "number" ? `${maxStalenessMs}ms` : maxStalenessMs,
    bookmark,
  });
}

export function timeParameter(name: string, time: Start["since"]): string | undefined {
  if (time instanceof Date && Number.isNaN(time.getTime())) {
    throw invalid(`${name} is an invalid Date`);
  }
  // The gateway refuses so small a number, because it could be seconds.
  if (time instanceof Date && time.getUTCFullYear() < 1974) {
    return time.toISOString();
  }
  return (time instanceof Date ? time.getTime() : time)?.toString();
}

export async function read(transport: Transport, log: string, options: ReadOptions): Promise<Page> {
  const known = [...START, "limit", "waitMs", "maxStalenessMs", "position", "bookmark", "incarnation", "signal"] as const;
  checkFields("the options of read", options, known);
  const wait = options.waitMs === undefined ? undefined : `${options.waitMs}ms`;
  const request: Request = {
    method: "GET",
    path: `${logPath(log)}/records${query({ ...readParameters(options), limit: options.limit, wait })}`,
    headers: defined({ "Quorate-Position": options.position, "Quorate-Incarnation": options.incarnation }),
    repeatable: true,
    waitMs: options.waitMs ?? 0,
    signal: options.signal,
  };
  return call(transport, request, async (response) => ({
    records: ((await response.json()) as WireRecord[]).map(decode),
    nextOffset: Number(response.headers.get("Quorate-Next-Offset")),
    ...logState(response.headers),
  }));
}

export function logState(headers: Headers): LogState {
  const age = headers.get("Quorate-Age-Ms");
  const [incarnation, endOffset] = [headers.get("Quorate-Incarnation") ?? "", Number(headers.get("Quorate-End-Offset"))];
  return {
    startOffset: Number(headers.get("Quorate-Start-Offset")),
    endOffset,
    position: headers.get("Quorate-Position") ?? "",
    incarnation,
    bookmark: bookmarkAt(incarnation, endOffset),
    ...(age === null ? {} : { ageMs: Number(age) }),
  };
}
