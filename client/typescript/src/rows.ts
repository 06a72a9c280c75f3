import { type AppendOptions, conditionHeaders } from "./append.js";
import { invalid } from "./errors.js";
import { call, defined, logPath, query, type Request, type Transport, withJson } from "./http.js";
import { type LogState, logState, readParameters, type ReadOptions } from "./read.js";
import { type Content, decode, field, type LogRecord, type Ttl, type WireRecord } from "./records.js";

/** The latest record of a key. */
export interface Row extends LogRecord {
  key: Content;
  /** The row expires this long after `timestampMs`. Missing if the table's default applies. */
  ttlMs?: Ttl;
}

/** What the answer to a read of a table has to include. By default, it meets the log's read level. */
export type GetOptions = Pick<ReadOptions, "maxStalenessMs" | "position" | "bookmark" | "incarnation" | "signal">;

export const GET_OPTIONS = ["maxStalenessMs", "position", "bookmark", "incarnation", "signal"] as const;

/** Rows, and the state of the table that they show. */
export interface FoundMany extends LogState {
  /** In the order of the request. Keys without a row are left out. */
  rows: Row[];
}

/** The row of a key, if it has one, and the state of the table that it shows. */
export interface Found extends LogState {
  row: Row | undefined;
  /** The row's version, for {@link WriteOptions.ifVersion}; `null` if there is no row. A cache gives none. */
  version?: string | null;
}

/** Settings of a deletion by prefix. */
export type DeletePrefixOptions = Pick<AppendOptions, "writerEpoch" | "incarnation" | "ack" | "signal">;

/** The result of a deletion by prefix. */
export interface DeletedRows {
  /** How many rows were deleted. It lacks those of an attempt whose answer was lost. */
  rows: number;
  /** Give it to a read that has to reflect the deletions. */
  position: string;
  /** The same, for any site. */
  bookmark: string;
}

/** A key as a query has it. Text and its UTF-8 bytes give the same result, and a prefix gives a prefix. */
export function encodeKey(key: Content): string {
  checkKey(key);
  const bytes = typeof key === "string" ? new TextEncoder().encode(key) : key;
  return Array.from(bytes, (byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");
}

export function checkKey(key: Content): void {
  // The error for a wrong type is that of a record's key.
  field("key", key);
  // TextEncoder would replace it, and so name another key.
  if (typeof key === "string" && /\p{Surrogate}/u.test(key)) {
    throw invalid("a key has half of a surrogate pair; pass other bytes than UTF-8 as a Uint8Array");
  }
}

export function checkKeys(keys: readonly Content[]): void {
  const given: unknown = keys;
  if (!Array.isArray(given)) {
    throw invalid("getMany needs an array of keys");
  }
  keys.forEach(checkKey);
}

/** A query with `keys`, which need not be UTF-8, after the other parameters. */
export function keyQuery(keys: Record<string, Content | undefined>, others: Parameters<typeof query>[0]): string {
  const encoded = Object.entries(keys).flatMap(([name, key]) => (key === undefined ? [] : `${name}=${encodeKey(key)}`));
  const text = [query(others).slice(1), ...encoded].filter((part) => part !== "").join("&");
  return text === "" ? "" : `?${text}`;
}

export function decodeRow(row: WireRecord): Row {
  const ttlMs = row.ttl_ms === 0 ? "never" : row.ttl_ms;
  const { partition } = row;
  return { ...(decode(row) as Row), ...(ttlMs === undefined ? {} : { ttlMs }), ...(partition === undefined ? {} : { partition }) };
}

export function readHeaders({ position, incarnation }: GetOptions): Record<string, string> {
  return defined({ "Quorate-Position": position, "Quorate-Incarnation": incarnation });
}

export function readRequest(method: "GET" | "POST", path: string, options: GetOptions): Request {
  return { method, path, headers: readHeaders(options), repeatable: true, readOnly: true, signal: options.signal };
}

/** The table that a call is about. Without a partition, the gateway searches all, or refuses a scan of several. */
export interface Target {
  table: string;
  partition: number | undefined;
}

export function lookUp(transport: Transport, target: Target, keys: readonly Content[], options: GetOptions): Promise<FoundMany & { version?: string }> {
  checkKeys(keys);
  const body = { keys: keys.map((key) => field("key", key)) };
  const { table, partition } = target;
  const request = readRequest("POST", `${logPath(table)}/lookups${query({ ...readParameters(options), partition })}`, options);
  return call(transport, withJson(request, body), async (response) => {
    const { rows, ...version } = (await response.json()) as { rows: WireRecord[]; version?: string };
    return { rows: rows.map(decodeRow), ...version, ...logState(response.headers) };
  });
}

export function deletePrefix(transport: Transport, target: Target, prefix: Content, options: DeletePrefixOptions): Promise<DeletedRows> {
  const { table, partition } = target;
  const { ack, signal } = options;
  const parameters = prefix.length === 0 ? query({ partition, ack, all: "true" }) : keyQuery({ prefix }, { partition, ack });
  const path = `${logPath(table)}/rows${parameters}`;
  const request: Request = { method: "DELETE", path, headers: conditionHeaders(options), repeatable: true, signal };
  return call(transport, request, async (response) => {
    const { deleted, bookmark } = (await response.json()) as { deleted: number; bookmark: string };
    return { rows: deleted, bookmark, position: response.headers.get("Quorate-Position") ?? "" };
  });
}
