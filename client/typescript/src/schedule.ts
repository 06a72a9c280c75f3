import { randomId } from "./append.js";
import { checkFields } from "./checks.js";
import { invalid } from "./errors.js";
import { callJson, logPath, query, type Request, type Transport } from "./http.js";
import { timeParameter } from "./read.js";
import { type Content, content, decodeContents, encodeAll, type LogRecord, type NewRecord, type WireRecord } from "./records.js";
import { checkKey, keyQuery } from "./rows.js";

/** When a record is appended. Set either `afterMs` or `at`. */
export interface ScheduleOptions {
  /** A delay in milliseconds, by the cluster's clock. */
  afterMs?: number;
  /** A `Date`, or milliseconds since 1970. If that time has passed, the record is appended at once. */
  at?: Date | number;
  /** Replaces the waiting record with this id. Default: a random one. */
  id?: Content;
  /** Stops waiting. The record may still be scheduled. */
  signal?: AbortSignal;
}

/** A record that waits for its time. */
export interface Scheduled {
  id: Content;
  /** When it is appended, in milliseconds since 1970. */
  dueMs: number;
  /** The partition that gets it. It is 0 for a plain log. */
  partition: number;
  record: Omit<LogRecord, "offset" | "timestampMs">;
}

interface Page {
  scheduled: { id?: string; id_base64?: string; due_ms: number; partition: number; record: WireRecord }[];
  next_page: string | null;
}

/**
 * The records that the cluster will append to a log or a topic, each exactly once.
 *
 * ```ts
 * const reminders = quorate.schedule("jobs");
 * const id = await reminders.append({ key: "ada", value: "remind" }, { afterMs: 3_600_000 });
 * await reminders.cancel(id);
 * ```
 */
export class Schedule {
  readonly #transport: Transport;
  readonly #path: string;

  /** Use {@link Quorate.schedule}. */
  constructor(transport: Transport, readonly log: string) {
    this.#transport = transport;
    this.#path = `${logPath(log)}/scheduled`;
  }

  /** Schedules a record, and returns its id. The first call creates the log's schedule. */
  async append(record: NewRecord, options: ScheduleOptions): Promise<Content> {
    checkFields("the options of a scheduled record", options, ["afterMs", "at", "id", "signal"]);
    const { afterMs, at, id = randomId(), signal } = options;
    if (Array.isArray(record)) {
      throw invalid("a schedule takes one record at a time, because each has its own id");
    }
    if ((afterMs === undefined) === (at === undefined)) {
      throw invalid("a scheduled record needs either afterMs or at");
    }
    if (afterMs !== undefined && !(typeof afterMs === "number" && afterMs >= 0 && afterMs <= Number.MAX_SAFE_INTEGER)) {
      throw invalid(`afterMs must be a number of milliseconds from 0 on, not ${afterMs}`);
    }
    const after = afterMs === undefined ? undefined : `${Math.ceil(afterMs)}ms`;
    const path = this.#path + idQuery(id, { after, at: timeParameter("at", at) });
    const headers = { "Content-Type": "application/json", "Idempotency-Key": randomId() };
    const body = `[${encodeAll(record).join()}]`;
    await callJson(this.#transport, { method: "POST", path, headers, body, repeatable: true, signal });
    return id;
  }

  /** Yields the waiting records of all partitions, sorted by id. */
  async *list(): AsyncGenerator<Scheduled, void, void> {
    let page: Page | undefined;
    do {
      const request: Request = { method: "GET", path: this.#path + query({ page: page?.next_page }), repeatable: true };
      page = await callJson<Page>(this.#transport, request);
      yield* page.scheduled.map(toScheduled);
    } while (page.next_page !== null);
  }

  /** Returns whether the call came in time. If not, the record was appended, or no record had this id. */
  async cancel(id: Content): Promise<boolean> {
    const headers = { "Idempotency-Key": randomId() };
    const request: Request = { method: "DELETE", path: this.#path + idQuery(id), headers, repeatable: true };
    return (await callJson<{ cancelled: boolean }>(this.#transport, request)).cancelled;
  }
}

/** An id that is text stays readable, for example in the log of a proxy. */
function idQuery(id: Content, others: Record<string, string | undefined> = {}): string {
  checkKey(id);
  return typeof id === "string" ? query({ ...others, id }) : keyQuery({ id }, others);
}

function toScheduled(wire: Page["scheduled"][number]): Scheduled {
  const id = content(wire.id, wire.id_base64) ?? "";
  return { id, dueMs: wire.due_ms, partition: wire.partition, record: decodeContents(wire.record) };
}
