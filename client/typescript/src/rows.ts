import { invalid } from "./errors.js";
import { call, defined, logPath, query, type Request, type Transport, withJson } from "./http.js";
import { type LogState, logState, readParameters, type ReadOptions } from "./read.js";
import { type Content, decode, field, type LogRecord, type WireRecord } from "./records.js";

/** The latest record of a key. Its offset is its version: see {@link WriteOptions.ifOffset}. */
export interface Row extends LogRecord {
  key: Content;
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
}

/** Which rows to list. All conditions apply. */
export interface ScanOptions extends GetOptions {
  prefix?: Content;
  /** The first key. */
  fromKey?: Content;
  /** Stop before this key. */
  toKey?: Content;
  /** Stop after this many rows. */
  limit?: number;
}

interface WirePage {
  rows: WireRecord[];
  next_page: string | null;
}

const PAGE_ROWS = 1000;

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

/** A query with `keys`, which need not be UTF-8, after the other parameters. */
export function keyQuery(keys: Record<string, Content | undefined>, others: Parameters<typeof query>[0]): string {
  const encoded = Object.entries(keys).flatMap(([name, key]) => (key === undefined ? [] : `${name}=${encodeKey(key)}`));
  const text = [query(others).slice(1), ...encoded].filter((part) => part !== "").join("&");
  return text === "" ? "" : `?${text}`;
}

export function decodeRow(row: WireRecord): Row {
  return decode(row) as Row;
}

export function readHeaders({ position, incarnation }: GetOptions): Record<string, string> {
  return defined({ "Quorate-Position": position, "Quorate-Incarnation": incarnation });
}

function read(method: "GET" | "POST", path: string, options: GetOptions): Request {
  return { method, path, headers: readHeaders(options), repeatable: true, readOnly: true, signal: options.signal };
}

export function lookUp(transport: Transport, table: string, keys: readonly Content[], options: GetOptions): Promise<FoundMany> {
  const request = read("POST", `${logPath(table)}/lookups${query(readParameters(options))}`, options);
  keys.forEach(checkKey);
  return call(transport, withJson(request, { keys: keys.map((key) => field("key", key)) }), async (response) => {
    const { rows } = (await response.json()) as { rows: WireRecord[] };
    return { rows: rows.map(decodeRow), ...logState(response.headers) };
  });
}

export async function* scan(transport: Transport, table: string, options: ScanOptions): AsyncGenerator<Row, void, void> {
  const keys = { prefix: options.prefix, from_key: options.fromKey, to_key: options.toKey };
  let left = options.limit ?? Infinity;
  let page: string | null | undefined;
  do {
    const parameters = { ...readParameters(options), limit: Math.min(left, PAGE_ROWS), page };
    const request = read("GET", `${logPath(table)}/rows${keyQuery(keys, parameters)}`, options);
    const answer = await call(transport, request, (response) => response.json() as Promise<WirePage>);
    yield* answer.rows.map(decodeRow);
    left -= answer.rows.length;
    page = answer.next_page;
  } while (page !== null && left > 0);
}
