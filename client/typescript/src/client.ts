import { type AckLevel, type Appended, randomId, sendRecords } from "./append.js";
import { invalid } from "./errors.js";
import { call, type Request, type Transport } from "./http.js";
import { decode, encode, type LogRecord, type NewRecord, type WireRecord } from "./records.js";
import { tail, type TailedRecord, type TailOptions } from "./tail.js";
import { Writer } from "./writer.js";

/** Settings of a client. */
export interface Options {
  /** From `quorate access token`, or a function that returns it. Without one, the gateway decides. */
  token?: string | (() => string | Promise<string>);
  /** How long a call may take, retries included. Default: 30 s. */
  timeoutMs?: number;
  /** How many copies appends wait for. Default: `"quorum"`. */
  ack?: AckLevel;
  /** In place of the global `fetch`. */
  fetch?: typeof fetch;
}

/** Settings of one append. If a condition does not hold, nothing is appended. */
export interface AppendOptions {
  /** The log ends at this offset. */
  expectedOffset?: number;
  /** This is the log's writer epoch. */
  writerEpoch?: number;
  /** The log is this one, and not a later one of the same name. */
  incarnation?: string;
  /**
   * Any text that is new for each append to this log. With the same key and records, the append can be
   * repeated even by another process. Default: a random one for each call.
   */
  idempotencyKey?: string;
  /** How many copies it waits for. Default: as the client's options say. */
  ack?: AckLevel;
  /** Report which voters have the records on disk, in {@link Appended.durableOn}. */
  receipt?: boolean;
}

/** What to read. */
export interface ReadOptions {
  /** The first offset. Default: the first one that can be read. */
  from?: number;
  /** Only this many of the last records. */
  last?: number;
  /** The most records to return. Default: 1000. */
  limit?: number;
  /** If there is no record yet, wait this long for one. */
  waitMs?: number;
  /** How old the answer may be. 0: it has everything acknowledged before; `"any"`: no limit. */
  maxStalenessMs?: number | "any";
  /** The answer has to include this position, of an append or of an earlier read. */
  position?: string;
  /** Read only this log, and not a later one of the same name. */
  incarnation?: string;
  signal?: AbortSignal;
}

/** Records, and the state of the log that they show. */
export interface Page {
  records: LogRecord[];
  /** Where the next read continues. */
  nextOffset: number;
  /** The first offset that can be read. */
  startOffset: number;
  /** The offset that the log's next record will get. */
  endOffset: number;
  position: string;
  incarnation: string;
  /** The answer has everything that was acknowledged longer ago than this. Missing if unknown. */
  ageMs?: number;
}

/** Which records a log gives up by itself. */
export interface Retention {
  max_age_ms?: number | null;
  max_bytes?: number | null;
  max_records?: number | null;
  on_full?: "trim_oldest" | "refuse_appends";
  delete_idle_ms?: number | null;
}

/** What a log can be set to. What is missing stays as it is; `null` removes it. */
export interface LogSettings {
  /** How fresh reads are by default: `linearizable`, `eventual`, or such as `bounded:500ms`. */
  read_level?: string | null;
  retention?: Retention | null;
}

/** A log, in the gateway's own words. */
export interface Log {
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
}

/**
 * A client of one gateway.
 *
 * ```ts
 * const quorate = new Quorate("http://127.0.0.1:7180");
 * await quorate.putLog("orders");
 * await quorate.append("orders", ["first", "second"]);
 * for await (const record of quorate.tail("orders", { from: 0 })) {
 *   console.log(record.offset, record.value);
 * }
 * ```
 */
export class Quorate {
  readonly #transport: Transport;
  readonly #ack: AckLevel | undefined;
  readonly #writers = new Map<string, Writer>();

  constructor(url: string | URL, options: Options = {}) {
    const { token } = options;
    this.#ack = options.ack;
    this.#transport = {
      url: String(url).replace(/\/+$/, ""),
      timeoutMs: options.timeoutMs ?? 30_000,
      token: typeof token === "string" ? () => token : token,
      // Browsers want it to be called without an object.
      fetch: options.fetch ?? ((...request) => fetch(...request)),
    };
  }

  /**
   * Appends one record or several, exactly once, and returns when they are on the disks of a majority. Calls
   * for the same log keep their order, and those that wait travel together.
   */
  async append(
    log: string,
    records: NewRecord | readonly NewRecord[],
    options?: AppendOptions,
  ): Promise<Appended> {
    const encoded = (isList(records) ? records : [records]).map(encode);
    if (encoded.length === 0) {
      throw invalid("there is no record to append");
    }
    const receipt = options?.receipt === true ? "true" : undefined;
    const query = new URLSearchParams(defined({ ack: options?.ack ?? this.#ack, receipt })).toString();
    const path = `${logPath(log)}/records${query === "" ? "" : "?"}${query}`;
    if (options === undefined) {
      let writer = this.#writers.get(log);
      if (writer === undefined) {
        writer = new Writer(this.#transport, path);
        this.#writers.set(log, writer);
      }
      return writer.append(encoded);
    }
    const headers = defined({
      "Idempotency-Key": options.idempotencyKey ?? randomId(),
      "Quorate-Expected-Offset": options.expectedOffset,
      "Quorate-Writer-Epoch": options.writerEpoch,
      "Quorate-Incarnation": options.incarnation,
    });
    return sendRecords(this.#transport, path, headers, encoded);
  }

  /** Reads records that the log has, or waits for the next one. */
  async read(log: string, options: ReadOptions = {}): Promise<Page> {
    const query = defined({
      from: options.from,
      last: options.last,
      limit: options.limit,
      wait: options.waitMs === undefined ? undefined : `${options.waitMs}ms`,
      max_staleness: staleness(options.maxStalenessMs),
    });
    const request: Request = {
      method: "GET",
      path: `${logPath(log)}/records?${new URLSearchParams(query).toString()}`,
      headers: defined({
        "Quorate-Position": options.position,
        "Quorate-Incarnation": options.incarnation,
      }),
      repeatable: true,
      waitMs: options.waitMs ?? 0,
      signal: options.signal,
    };
    return call(this.#transport, request, async (response) => {
      const { headers } = response;
      const age = headers.get("Quorate-Age-Ms");
      return {
        records: ((await response.json()) as WireRecord[]).map(decode),
        nextOffset: Number(headers.get("Quorate-Next-Offset")),
        startOffset: Number(headers.get("Quorate-Start-Offset")),
        endOffset: Number(headers.get("Quorate-End-Offset")),
        position: headers.get("Quorate-Position") ?? "",
        incarnation: headers.get("Quorate-Incarnation") ?? "",
        ...(age === null ? {} : { ageMs: Number(age) }),
      };
    });
  }

  /**
   * Follows a log: yields every record once and in order, also when connections, gateways and nodes fail. It
   * ends when you leave the loop, or with the error of `signal`. Without a start, it yields only new records.
   */
  tail(log: string, options: TailOptions = {}): AsyncGenerator<TailedRecord, void, void> {
    const query = defined({
      from: options.from,
      last: options.last,
      max_staleness: staleness(options.maxStalenessMs),
    });
    const path = `${logPath(log)}/tail?${new URLSearchParams(query).toString()}`;
    return tail(this.#transport, path, options);
  }

  /** Creates a log, or changes the settings of the one that exists. */
  async putLog(log: string, settings: LogSettings = {}): Promise<Log> {
    return this.#call({ method: "PUT", path: logPath(log), body: JSON.stringify(settings), repeatable: true });
  }

  /** Describes a log. */
  async log(log: string): Promise<Log> {
    return this.#call({ method: "GET", path: logPath(log), repeatable: true });
  }

  /** Yields all logs whose names begin with `prefix`, by name. */
  async *logs(prefix = ""): AsyncGenerator<Log, void, void> {
    let page: string | null | undefined;
    do {
      const query = new URLSearchParams(defined({ prefix, page })).toString();
      const answer = await this.#call<{ logs: Log[]; next_page: string | null }>({
        method: "GET",
        path: `/v1/logs?${query}`,
        repeatable: true,
      });
      yield* answer.logs;
      page = answer.next_page;
    } while (page !== null);
  }

  /** Deletes a log with all its records; with an incarnation, only that one and no later one. */
  async deleteLog(log: string, incarnation?: string): Promise<void> {
    const headers = defined({ "Quorate-Incarnation": incarnation });
    const request: Request = { method: "DELETE", path: logPath(log), headers, repeatable: false };
    await call(this.#transport, request, () => Promise.resolve());
  }

  #call<T>(request: Request): Promise<T> {
    return call(this.#transport, request, async (response) => (await response.json()) as T);
  }
}

function logPath(log: string): string {
  if (log === "" || log === "." || log === "..") {
    // Addresses can't have such a segment, however it is written.
    throw invalid(`a log named ${JSON.stringify(log)} can't be reached over HTTP`);
  }
  return `/v1/logs/${encodeURIComponent(log)}`;
}

function staleness(limit: number | "any" | undefined): string | undefined {
  return typeof limit === "number" ? `${limit}ms` : limit;
}

/** What is there, as text. */
function defined(values: Record<string, string | number | null | undefined>): Record<string, string> {
  const present = Object.entries(values).filter(([, value]) => value !== undefined && value !== null);
  return Object.fromEntries(present.map(([name, value]) => [name, String(value)]));
}

function isList(records: NewRecord | readonly NewRecord[]): records is readonly NewRecord[] {
  return Array.isArray(records);
}
