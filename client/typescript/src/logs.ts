import { checkFields } from "./checks.js";
import { call, callJson, defined, type InPartition, logPath, partitionQuery, query, type Request, type Transport } from "./http.js";
import { type Freshness, readParameters } from "./read.js";
import { type BothSpellings, bothSpellings, type Camel, camel, camelName, snakeName } from "./spelling.js";

interface WireRetention {
  max_age_ms?: number | null;
  max_bytes?: number | null;
  max_records?: number | null;
  on_full?: "trim_oldest" | "refuse_appends";
  delete_idle_ms?: number | null;
  /** Trim the records that all cursors have acknowledged. */
  trim_acknowledged?: boolean;
}

/** Which records a log trims automatically. If a limit is given in both spellings, camelCase wins. */
export type Retention = BothSpellings<WireRetention>;

const LIMITS = ["maxAgeMs", "maxBytes", "maxRecords", "onFull", "deleteIdleMs", "trimAcknowledged"];

/** The limits of a table. A missing one stays as it is; `null` removes it. */
export type TableLimits = BothSpellings<{
  /** The size of all rows. */
  max_bytes?: number | null;
  /** How long deletions are remembered. Default: one day. */
  keep_deletions_ms?: number | null;
  /** Rows without a `ttlMs` of their own expire this long after they were written. */
  default_ttl_ms?: number | null;
}>;

/** The size and the limits of a table. */
export type TableInfo = BothSpellings<{
  keys: number;
  bytes: number;
  max_bytes: number | null;
  keep_deletions_ms: number;
  default_ttl_ms: number | null;
  /** The table is a copy that still lacks rows. Reads by key fail with `UNAVAILABLE`. */
  incomplete: boolean;
}>;

/** Settings of a log. A missing one stays as it is; `null` removes it. */
export type LogSettings = BothSpellings<{
  /** How fresh reads are by default: `linearizable`, `eventual`, or such as `bounded:500ms`. */
  read_level?: string | null;
  /** A missing limit stays as it is; `null` removes it. */
  retention?: Retention | null;
  /** Makes a new log a table, for which `{}` is enough, or changes the limits of one. */
  table?: TableLimits;
}>;

export interface WireLog {
  name: string;
  group: number;
  incarnation: string;
  start_offset: number;
  next_offset: number;
  records: number;
  writer_epoch: number | null;
  created_ms: number;
  last_timestamp_ms: number;
  stored_bytes: number;
  producers: number;
  read_level: string | null;
  retention: Retention | null;
  /** Reads below the start offset are served from the archive. */
  archive_reads: boolean;
  /** Identifies the restore that is writing this log. Until it is finished, changes fail with `READ_ONLY`. */
  copying?: string | null;
  /** The link through which this log is a copy of a log at another site. Changes fail with `READ_ONLY`. */
  mirror?: string | null;
  /** The copy is catching up. It may have only a part of an atomic append, and its cursors may lag its records. */
  partial?: boolean;
  /** `null` if the log is not a table. */
  table: TableInfo | null;
}

/** A description of a log. Each field is available in camelCase and in snake_case. */
export type Log = BothSpellings<WireLog>;

/** The logs of the groups that have answered. */
export interface AvailableLogs {
  /** Sorted by name. */
  logs: Log[];
  /** The groups whose logs may be left out. The list is complete if there are none. */
  missingGroups: number[];
}

interface WirePage {
  logs: WireLog[];
  next_page: string | null;
}

/** Settings of a fence. */
export interface FenceOptions {
  /** The new epoch is at least this. */
  minEpoch?: number;
  /** Fence only this log, and not a later one of the same name. */
  incarnation?: string;
}

/** Settings of a trim. */
export interface TrimOptions extends InPartition {
  /** Trim only this log, and not a later one of the same name. */
  incarnation?: string;
}

/** The result of a fence. */
export interface Fenced {
  /** Appends with a lower epoch, or without one, are refused. */
  writerEpoch: number;
  /** All records of earlier writers are before this offset. In a topic, it is that of partition 0. */
  nextOffset: number;
  incarnation: string;
}

export async function describeLog(transport: Transport, log: string, options: Freshness & InPartition): Promise<Log> {
  checkFields("the options of log", options, ["maxStalenessMs", "bookmark", "partition"]);
  const path = logPath(log) + query(readParameters(options));
  return toLog(await callJson(transport, { method: "GET", path, repeatable: true }));
}

export async function* listLogs(transport: Transport, prefix: string): AsyncGenerator<Log, void, void> {
  let page: string | null | undefined;
  do {
    const request: Request = { method: "GET", path: `/v1/logs${query({ prefix, page })}`, repeatable: true };
    const answer = await callJson<WirePage>(transport, request);
    yield* answer.logs.map(toLog);
    page = answer.next_page;
  } while (page !== null);
}

export async function listAvailableLogs(transport: Transport, prefix: string): Promise<AvailableLogs> {
  const logs: Log[] = [];
  let page: string | undefined;
  for (;;) {
    const path = `/v1/logs${query({ prefix, page, allow_partial: "true" })}`;
    const request: Request = { method: "GET", path, repeatable: true };
    const answer = await callJson<WirePage & { missing_groups: number[] }>(transport, request);
    logs.push(...answer.logs.map(toLog));
    if (answer.next_page === null) {
      // A group stays missing on all later pages.
      return { logs, missingGroups: answer.missing_groups };
    }
    page = answer.next_page;
  }
}

export async function putLog(transport: Transport, log: string, settings: LogSettings, signal?: AbortSignal): Promise<Log> {
  const body = toSnake("the settings of a log", settings, ["readLevel", "retention", "table"]);
  if (settings.table !== undefined) {
    body["table"] = toSnake("the limits of a table", settings.table, ["maxBytes", "keepDeletionsMs", "defaultTtlMs"]);
  }
  if (settings.retention !== undefined && settings.retention !== null) {
    body["retention"] = toSnake("the retention", settings.retention, LIMITS);
  }
  return toLog(await callJson(transport, { method: "PUT", path: logPath(log), repeatable: true, signal }, body));
}

export async function updateRetention(transport: Transport, log: string, limits: Retention, where: InPartition): Promise<Log> {
  checkFields("the options of updateRetention", where, ["partition"]);
  const body = { retention: toSnake("the retention", limits, LIMITS) };
  return toLog(await callJson(transport, { method: "PATCH", path: logPath(log) + partitionQuery(where), repeatable: true }, body));
}

export async function deleteLog(transport: Transport, log: string, incarnation: string | undefined, where: InPartition): Promise<void> {
  checkFields("the options of deleteLog", where, ["partition"]);
  const path = logPath(log) + partitionQuery(where);
  const headers = defined({ "Quorate-Incarnation": incarnation });
  await call(transport, { method: "DELETE", path, headers, repeatable: false }, () => Promise.resolve());
}

export async function fence(transport: Transport, log: string, options: FenceOptions, signal?: AbortSignal): Promise<Fenced> {
  checkFields("the options of fence", options, ["minEpoch", "incarnation"]);
  const request = { ...post(`${logPath(log)}/fence`, options.incarnation), signal };
  return camel(await callJson(transport, request, { min_epoch: options.minEpoch })) as Fenced;
}

export async function trim(
  transport: Transport,
  log: string,
  beforeOffset: number,
  options: TrimOptions,
): Promise<{ startOffset: number }> {
  checkFields("the options of trim", options, ["incarnation", "partition"]);
  const request = post(`${logPath(log)}/trim${partitionQuery(options)}`, options.incarnation);
  return camel(await callJson(transport, request, { before_offset: beforeOffset })) as Camel<{ start_offset: number }>;
}

function post(path: string, incarnation: string | undefined): Request {
  return { method: "POST", path, headers: defined({ "Quorate-Incarnation": incarnation }), repeatable: true };
}

/** Converts settings in either spelling to the gateway's. */
function toSnake(what: string, settings: object, names: readonly string[]): Record<string, unknown> {
  const given = settings as Record<string, unknown>;
  checkFields(what, given, [...new Set([...names, ...names.map(snakeName)])]);
  const value = (name: string): unknown => given[given[name] === undefined ? snakeName(name) : name];
  return Object.fromEntries(names.map((name) => [snakeName(name), value(name)]));
}

export function toLog(log: WireLog): Log {
  // These aliases are not enumerable, so that in `{ ...log.retention, max_records: 5 }` no old value overrides the 5.
  for (const name of Object.keys(log.retention ?? {})) {
    if (camelName(name) !== name) {
      Object.defineProperty(log.retention, camelName(name), {
        get(this: Record<string, unknown>): unknown {
          return this[name];
        },
        set(this: Record<string, unknown>, value: unknown) {
          this[name] = value;
        },
      });
    }
  }
  return { ...bothSpellings(log), ...(log.table ? { table: bothSpellings(log.table) } : {}) };
}
