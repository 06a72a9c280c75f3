import { checkFields } from "./checks.js";
import { call, callJson, type InPartition, logPath, partitionQuery, query, type Request, segment, type Transport } from "./http.js";
import type { Content } from "./records.js";
import { camel } from "./spelling.js";

/** On an ordered cursor, one worker at a time gets all records in order. On a shared one, each gets some. */
export type CursorMode = "ordered" | "shared";

/** The oldest record, the end of the log, or an offset. */
export type Place = "oldest" | "end" | number;

/** Within these limits, a cursor holds back unacknowledged records from the log's retention. */
export interface Hold {
  maxBytes?: number | null;
  maxAgeMs?: number | null;
}

/** The unacknowledged records of a cursor, by state. On an ordered cursor, only the first can be running or delayed. */
export interface CursorJobs {
  /** A worker can claim them now. */
  ready: number;
  /** They are with a worker whose lease runs. */
  running: number;
  /** They were given back, with a delay that has not passed. */
  delayed: number;
  /** The cursor is at one of its limits, and hands out no new records. */
  full: boolean;
}

/** A named position in a log. */
export interface Cursor {
  name: string;
  mode: CursorMode;
  /** All records before this offset are acknowledged. */
  offset: number;
  /** The number of unacknowledged records. */
  behindRecords: number;
  behindBytes: number;
  jobs: CursorJobs;
  /** When the oldest unacknowledged record was appended. */
  oldestMs: number | null;
  /** The number of records that were trimmed before they were acknowledged. */
  missedRecords: number;
  claims: { claim: number; worker: string; leaseLeftMs: number }[];
  /** What workers have stored with the cursor. */
  state: Content;
  hold: Hold | null;
  /** The number of records that were moved to a dead-letter log. */
  deadLetters: number;
  /** The log to which the last one was moved. */
  deadLetterLog: string | null;
}

/** Settings of a cursor. */
export interface CursorSettings {
  /** A cursor's mode is fixed when it is created. Default: `"ordered"`. */
  mode?: CursorMode;
  /** Moves the cursor. Its workers lose their claims. */
  to?: Place;
  /** A missing limit stays as it is; `null` removes it. `{}` removes the hold. */
  hold?: Hold;
}

/** Which cursors to list. Set at most one of `logPrefix` and `topic`, and one of `cursorPrefix` and `cursor`. */
export interface CursorQuery {
  /** Only the logs whose names begin like this. */
  logPrefix?: string;
  /** Only the partitions of this topic. */
  topic?: string;
  /** Only the cursors whose names begin like this. */
  cursorPrefix?: string;
  /** Only the cursors with this name. */
  cursor?: string;
}

/** A cursor, and the log that has it. */
export interface ListedCursor extends Cursor {
  log: string;
}

export function cursorPath(log: string, cursor: string): string {
  return `${logPath(log)}/cursors/${segment("cursor", cursor)}`;
}

function pathInPartition(log: string, cursor: string, where: InPartition): string {
  checkFields("the options of a call on a cursor", where, ["partition"]);
  return cursorPath(log, cursor) + partitionQuery(where);
}

export async function* listCursors(transport: Transport, wanted: CursorQuery): AsyncGenerator<ListedCursor, void, void> {
  checkFields("the options of listCursors", wanted, ["logPrefix", "topic", "cursorPrefix", "cursor"]);
  const filter = { log_prefix: wanted.logPrefix, topic: wanted.topic, cursor_prefix: wanted.cursorPrefix, cursor: wanted.cursor };
  let page: { cursors: unknown[]; next_page: string | null } | undefined;
  do {
    const request: Request = { method: "GET", path: `/v1/cursors${query({ ...filter, page: page?.next_page })}`, repeatable: true };
    page = await callJson<NonNullable<typeof page>>(transport, request);
    yield* page.cursors.map(toCursor) as ListedCursor[];
  } while (page.next_page !== null);
}

export async function describeCursors(transport: Transport, log: string, where: InPartition): Promise<Cursor[]> {
  checkFields("the options of cursors", where, ["partition"]);
  const request: Request = { method: "GET", path: `${logPath(log)}/cursors${partitionQuery(where)}`, repeatable: true };
  return (await callJson<{ cursors: unknown[] }>(transport, request)).cursors.map(toCursor);
}

export async function describeCursor(
  transport: Transport,
  log: string,
  cursor: string,
  where: InPartition,
  signal?: AbortSignal,
): Promise<Cursor> {
  return toCursor(await callJson(transport, { method: "GET", path: pathInPartition(log, cursor, where), repeatable: true, signal }));
}

export async function putCursor(
  transport: Transport,
  log: string,
  cursor: string,
  settings: CursorSettings,
  where: InPartition,
): Promise<Cursor> {
  checkFields("the settings of a cursor", settings, ["mode", "to", "hold"]);
  const { mode, to, hold } = settings;
  if (hold !== undefined) {
    checkFields("the hold", hold, ["maxBytes", "maxAgeMs"]);
  }
  const body = { mode, to, hold: hold && { max_bytes: hold.maxBytes, max_age_ms: hold.maxAgeMs } };
  return toCursor(await callJson(transport, { method: "PUT", path: pathInPartition(log, cursor, where), repeatable: true }, body));
}

export async function deleteCursor(transport: Transport, log: string, cursor: string, where: InPartition): Promise<void> {
  await call(transport, { method: "DELETE", path: pathInPartition(log, cursor, where), repeatable: false }, () => Promise.resolve());
}

export function toCursor(json: unknown): Cursor {
  const { stateHex, ...cursor } = camel(json) as Omit<Cursor, "state"> & { stateHex: string };
  const bytes = Uint8Array.from(stateHex.match(/../g) ?? [], (byte) => parseInt(byte, 16));
  try {
    return { ...cursor, state: new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes) };
  } catch {
    // As with values, a state that is not UTF-8 stays bytes.
    return { ...cursor, state: bytes };
  }
}
