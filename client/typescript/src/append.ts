import { call, defined, type InPartition, logPath, partitionParameter, query, type Request, type Transport } from "./http.js";

/** Where appended records are. */
export interface Appended {
  firstOffset: number;
  nextOffset: number;
  timestampMs: number;
  /** Give it to a read that has to include these records. */
  position: string;
  incarnation: string;
  /** Give it to a read of this log, at any site, that has to include these records. */
  bookmark: string;
  /** With `receipt`: the ids of the voters that had the records on disk. */
  durableOn?: number[];
}

/**
 * How many copies an acknowledgement means: a majority of the voters has the records on disk, all of them have, or
 * every member also shows them to readers.
 */
export type AckLevel = "quorum" | "all" | "all-applied";

/** If a condition does not hold, nothing is appended. */
export interface Conditions {
  /** The log ends at this offset. */
  expectedOffset?: number;
  /** This is the log's writer epoch. */
  writerEpoch?: number;
  /** The log is this one, and not a later one of the same name. */
  incarnation?: string;
}

/** What an append waits for, and reports. Default: as in the client's options. */
export interface Durability {
  /** How many copies it waits for. */
  ack?: AckLevel;
  /** Report which voters have the records on disk, in {@link Appended.durableOn}. */
  receipt?: boolean;
}

/** Settings of one append. */
export interface AppendOptions extends Conditions, Durability, InPartition {
  /**
   * Any text that is new for each append to this log. With the same key and records, the append can be
   * repeated even by another process. Default: a random one for each call.
   */
  idempotencyKey?: string;
  /** Stops waiting. The records may still be appended. */
  signal?: AbortSignal;
}

export const CONDITIONS = ["expectedOffset", "writerEpoch", "incarnation"] as const;
export const DURABILITY = ["ack", "receipt"] as const;

export function conditionHeaders(conditions: Conditions): Record<string, string> {
  return defined({
    "Quorate-Expected-Offset": conditions.expectedOffset,
    "Quorate-Writer-Epoch": conditions.writerEpoch,
    "Quorate-Incarnation": conditions.incarnation,
  });
}

export function durabilityParameters(given: Durability, defaults: Durability): Record<string, string> {
  const receipt = (given.receipt ?? defaults.receipt) === true ? "true" : undefined;
  return defined({ ack: given.ack ?? defaults.ack, receipt });
}

export function appendPath(log: string, given: Durability & InPartition, defaults: Durability): string {
  return `${logPath(log)}/records${query({ ...durabilityParameters(given, defaults), ...partitionParameter(given) })}`;
}

interface Answer {
  first_offset: number;
  next_offset: number;
  timestamp_ms: number;
  durable_on?: number[];
}

/** Sends records until the log has them. The headers make that safe. */
export async function sendRecords(
  transport: Transport,
  path: string,
  headers: Record<string, string>,
  records: readonly string[],
  signal?: AbortSignal,
): Promise<Appended> {
  const request: Request = {
    method: "POST",
    path,
    headers: { "Content-Type": "application/json", ...headers },
    body: `[${records.join(",")}]`,
    repeatable: true,
    deduplicated: true,
    signal,
  };
  return call(transport, request, async (response) => {
    const answer = (await response.json()) as Answer;
    const incarnation = response.headers.get("Quorate-Incarnation") ?? "";
    return {
      firstOffset: answer.first_offset,
      nextOffset: answer.next_offset,
      timestampMs: answer.timestamp_ms,
      position: response.headers.get("Quorate-Position") ?? "",
      incarnation,
      bookmark: bookmarkAt(incarnation, answer.next_offset),
      ...(answer.durable_on === undefined ? {} : { durableOn: answer.durable_on }),
    };
  });
}

export function bookmarkAt(incarnation: string, nextOffset: number): string {
  return `${incarnation}:${nextOffset}`;
}

/** 128 random bits as hexadecimal digits. `crypto.randomUUID` exists only on pages with TLS. */
export function randomId(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
