import { call, type Request, type Transport } from "./http.js";

/** Where appended records are. */
export interface Appended {
  firstOffset: number;
  nextOffset: number;
  timestampMs: number;
  /** Give it to a read that has to include these records. */
  position: string;
  incarnation: string;
  /** With `receipt`: the ids of the voters that had the records on disk. */
  durableOn?: number[];
}

/**
 * How many copies an acknowledgement means: a majority of the voters has the records on disk, all of them have, or
 * every member also shows them to readers.
 */
export type AckLevel = "quorum" | "all" | "all-applied";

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
): Promise<Appended> {
  const request: Request = {
    method: "POST",
    path,
    headers: { "Content-Type": "application/json", ...headers },
    body: `[${records.join(",")}]`,
    repeatable: true,
  };
  return call(transport, request, async (response) => {
    const answer = (await response.json()) as Answer;
    return {
      firstOffset: answer.first_offset,
      nextOffset: answer.next_offset,
      timestampMs: answer.timestamp_ms,
      position: response.headers.get("Quorate-Position") ?? "",
      incarnation: response.headers.get("Quorate-Incarnation") ?? "",
      ...(answer.durable_on === undefined ? {} : { durableOn: answer.durable_on }),
    };
  });
}

/** 128 random bits as hexadecimal digits. `crypto.randomUUID` exists only on pages with TLS. */
export function randomId(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
