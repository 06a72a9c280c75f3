import { checkFields, isObject, toJson, typeName } from "./checks.js";
import { invalid } from "./errors.js";

/** Text, or other bytes. */
export type Content = string | Uint8Array;

/** Metadata of a record, for example for routing or tracing. */
export interface Header {
  name: string;
  value: Content;
  /** The value is null rather than empty, as Kafka's clients see it. */
  nullValue?: boolean;
}

/** Headers to append: a list, which may repeat a name, or a map from names to values. */
export type NewHeaders = readonly Header[] | Readonly<Record<string, Content>> | ReadonlyMap<string, Content>;

/** A value to append. Anything but text and bytes is stored as compact JSON. */
export type Value = Content | object | number | boolean;

/** After how many milliseconds a row expires. `"never"` overrides the table's default. */
export type Ttl = number | "never";

/** What a record can have in addition to its key, value and headers. */
export interface RecordDetails {
  /** The writer's time for the record, as Kafka's clients set it, in milliseconds since 1970. */
  recordTimestampMs?: number;
  /** The record has no key, and its value is null rather than empty. A key with a null value is `deleted`. */
  nullValue?: boolean;
}

/** A record to append: only a value, a value with more, the deletion of a key, or a record that was read. */
export type NewRecord =
  | Content
  | ({ value: Value; key?: Content; headers?: NewHeaders; deleted?: false; ttlMs?: Ttl } & RecordDetails)
  | { key: Content; deleted: true; value?: ""; headers?: NewHeaders; recordTimestampMs?: number }
  | LogRecord;

/** A record that was read. Values and keys that are UTF-8 are strings, others are bytes. */
export interface LogRecord extends RecordDetails {
  offset: number;
  /** The time of the append, in milliseconds since 1970. */
  timestampMs: number;
  value: Content;
  key?: Content;
  headers: Header[];
  /** The record deletes its key. Its value is empty. */
  deleted: boolean;
}

interface WireHeader {
  name: string;
  value?: string;
  value_base64?: string;
  null_value?: boolean;
}

/** A record as the gateway sends it. */
export interface WireRecord {
  offset: number;
  timestamp_ms: number;
  key?: string;
  key_base64?: string;
  value?: string;
  value_base64?: string;
  headers?: WireHeader[];
  deleted?: boolean;
  null_value?: boolean;
  record_timestamp_ms?: number;
  ttl_ms?: number;
  partition?: number;
}

/**
 * A JSON document as a record whose key is one of its fields: a string or a number. `customer.id` names a nested one.
 *
 * ```ts
 * await quorate.append("orders", orders.map((order) => withKey(order, "customer")));
 * ```
 */
export function withKey<T extends object>(document: T, field: string): { key: string; value: T } {
  const member = (parent: unknown, name: string): unknown => (isObject(parent) ? parent[name] : undefined);
  const own = member(document, field);
  const key = own === undefined ? field.split(".").reduce(member, document) : own;
  if (key === undefined) {
    throw invalid(`the document has no field ${JSON.stringify(field)} to take the key from`);
  }
  if (typeof key !== "string" && typeof key !== "number") {
    throw invalid(`the key field ${JSON.stringify(field)} must be a string or a number, not ${typeName(key)}`);
  }
  if (typeof key === "number" && Math.abs(key) > Number.MAX_SAFE_INTEGER) {
    throw invalid(`the key field ${JSON.stringify(field)} is too large for a JavaScript number to hold exactly; use a string`);
  }
  return { key: typeof key === "string" ? key : toJson(key), value: document };
}

/** One record or several, each as JSON for the gateway. */
export function encodeAll(records: NewRecord | readonly NewRecord[]): string[] {
  return toWire(records).map((record) => JSON.stringify(record));
}

/** One record or several, in the gateway's form. */
export function toWire(records: NewRecord | readonly NewRecord[]): (string | object)[] {
  const all: readonly unknown[] = Array.isArray(records) ? records : [records];
  if (all.length === 0) {
    throw invalid("there is no record to append");
  }
  return Array.from(all, encode);
}

function encode(record: unknown): string | object {
  if (typeof record === "string") {
    return isShorterAsBytes(record) ? field("value", record) : record;
  }
  if (isBytes(record)) {
    return field("value", record);
  }
  const advice = "; to store a JSON document, pass { value: document }";
  if (!isObject(record)) {
    throw invalid(`a record must be a string, a Uint8Array or an object, not ${typeName(record)}${advice}`);
  }
  // A record that was read can be appended as it is, and gets a new offset and time.
  const wasRead = typeof record["offset"] === "number" && typeof record["timestampMs"] === "number";
  const ignored = wasRead ? ["offset", "timestampMs", "id", "deliveries", "partition"] : [];
  checkFields("a record", record, ["value", "key", "headers", "deleted", "nullValue", "recordTimestampMs", "ttlMs", ...ignored], advice);
  const { value, key, headers, deleted = false, recordTimestampMs, ttlMs } = record;
  if (typeof deleted !== "boolean") {
    throw invalid(`"deleted" of a record must be a boolean, not ${typeName(deleted)}`);
  }
  if (deleted && value !== undefined && value !== "") {
    throw invalid("a record that deletes its key can't have a value");
  }
  return {
    ...(deleted ? { deleted } : encodeValue(value)),
    ...(key === undefined ? {} : field("key", key)),
    ...(headers === undefined ? {} : { headers: headerList(headers).map(encodeHeader) }),
    ...(wasRead && key !== undefined ? {} : encodeNull(value, record["nullValue"])),
    ...(recordTimestampMs === undefined ? {} : { record_timestamp_ms: encodeTimestamp(recordTimestampMs, wasRead) }),
    ...(ttlMs === undefined ? {} : { ttl_ms: encodeTtl(ttlMs) }),
  };
}

/** The largest JavaScript number that fits into a signed integer of 64 bits. */
const MAX_TIMESTAMP_MS = 2 ** 63 - 1024;

/** Kafka's clients can write any 64 bits. Such a timestamp was rounded when it was read, and must not block the record. */
function encodeTimestamp(ms: unknown, wasRead: boolean): number {
  const isValid = wasRead ? Number.isInteger(ms) : Number.isSafeInteger(ms);
  if (typeof ms !== "number" || !isValid) {
    throw invalid("recordTimestampMs must be a whole number of milliseconds since 1970");
  }
  return Math.min(Math.max(ms, -MAX_TIMESTAMP_MS), MAX_TIMESTAMP_MS);
}

/** A program may have given a value to a record that it has read. Then that value counts. */
function encodeNull(value: unknown, nullValue: unknown): object {
  const isEmpty = value === "" || (isBytes(value) && value.length === 0);
  return isEmpty && nullValue !== undefined ? { null_value: nullValue } : {};
}

/** The gateway takes 0 for "never", which a program that computes the remaining time does not mean. */
function encodeTtl(ttlMs: unknown): number {
  if (ttlMs === "never") {
    return 0;
  }
  if (typeof ttlMs !== "number" || !(ttlMs > 0 && ttlMs <= Number.MAX_SAFE_INTEGER)) {
    throw invalid('ttlMs must be a positive number of milliseconds, or "never"');
  }
  return Math.ceil(ttlMs);
}

function encodeValue(value: unknown): Record<string, string> {
  if (value === undefined || value === null) {
    throw invalid("a record has no value; to delete a key, pass { key, deleted: true }");
  }
  const isJson = ["object", "number", "boolean"].includes(typeof value) && !isBytes(value);
  return field("value", isJson ? toJson(value) : value);
}

/** Unlike `instanceof`, this recognizes a Buffer from another realm, as in a test sandbox or an iframe. */
function isBytes(value: unknown): value is Uint8Array {
  return typeName(value) === "Uint8Array";
}

function headerList(headers: unknown): readonly Header[] {
  if (Array.isArray(headers)) {
    return headers as Header[];
  }
  if (!(headers instanceof Map) && !isObject(headers)) {
    throw invalid(`the headers of a record must be an array, an object or a Map, not ${typeName(headers)}`);
  }
  const pairs = (headers instanceof Map ? [...headers] : Object.entries(headers)) as [string, Content][];
  return pairs.map(([name, value]) => ({ name, value }));
}

function encodeHeader(header: Header): object {
  checkFields("a header", header, ["name", "value", "nullValue"]);
  const value = field("value", header.value, `the header ${JSON.stringify(header.name)}`);
  return { name: header.name, ...value, ...encodeNull(header.value, header.nullValue) };
}

/** JSON takes six bytes for most control characters, so longer text with them could exceed the limit of a request. */
const MAX_ESCAPED_CHARACTERS = 1 << 20;

/** Whether it is long, and has such characters. Encoding would silently replace a lone surrogate, so that stays text. */
function isShorterAsBytes(text: string): boolean {
  return text.length > MAX_ESCAPED_CHARACTERS && /[^\t\n\r -\uffff]/.test(text) && !/\p{Surrogate}/u.test(text);
}

/** Text as the field `name`, or bytes as `name_base64`. */
export function field(name: string, content: unknown, what = `the ${name}`): Record<string, string> {
  if (typeof content === "string") {
    return isShorterAsBytes(content) ? field(name, new TextEncoder().encode(content)) : { [name]: content };
  }
  if (!isBytes(content)) {
    throw invalid(`${what} must be a string or a Uint8Array, not ${typeName(content)}`);
  }
  let binary = "";
  // Functions take a limited number of arguments.
  for (let at = 0; at < content.length; at += 8192) {
    binary += String.fromCharCode(...content.subarray(at, at + 8192));
  }
  return { [`${name}_base64`]: btoa(binary) };
}

/** A record from the gateway's JSON. */
export function decode(record: WireRecord): LogRecord {
  return { offset: record.offset, timestampMs: record.timestamp_ms, ...decodeContents(record) };
}

/** The same without its place in a log. */
export function decodeContents(record: WireRecord): Omit<LogRecord, "offset" | "timestampMs"> {
  const key = content(record.key, record.key_base64);
  return {
    value: content(record.value, record.value_base64) ?? "",
    ...(key === undefined ? {} : { key }),
    headers: (record.headers ?? []).map((header) => ({
      name: header.name,
      value: content(header.value, header.value_base64) ?? "",
      ...(header.null_value === true ? { nullValue: true } : {}),
    })),
    deleted: record.deleted ?? false,
    ...(record.null_value === true ? { nullValue: true } : {}),
    ...(record.record_timestamp_ms === undefined ? {} : { recordTimestampMs: record.record_timestamp_ms }),
  };
}

/** The reverse of {@link field}. */
export function content(text: string | undefined, base64: string | undefined): Content | undefined {
  if (base64 === undefined) {
    return text;
  }
  const binary = atob(base64);
  // `Uint8Array.from` would first collect all characters in a list.
  return new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at));
}
