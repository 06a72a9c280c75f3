import { failure, type Problem, QuorateError } from "./errors.js";
import { events } from "./events.js";
import { call, classify, type Connection, type Request, type Transport } from "./http.js";
import { logState, readParameters } from "./read.js";
import type { Content, WireRecord } from "./records.js";
import { decodeRow, type GetOptions, keyQuery, readRequest, type Row } from "./rows.js";

/** Which rows to list. All conditions apply. */
export interface ScanOptions extends GetOptions {
  prefix?: Content;
  /** The lowest key. */
  fromKey?: Content;
  /** Only keys below this one. */
  toKey?: Content;
  /** Stop after this many rows. */
  limit?: number;
  /** Begin with the highest key. */
  reverse?: boolean;
  /** Leave out values and headers. */
  keysOnly?: boolean;
}

export const RANGE = ["prefix", "fromKey", "toKey", "limit", "reverse", "keysOnly"] as const;

interface Stream {
  response: Response;
  connection: Connection;
}

interface Page {
  rows: WireRecord[];
  next_page: string | null;
  bookmark: string;
}

/** A stream that is silent for this long counts as broken. */
const SILENCE_MS = 30_000;

/**
 * Asks for all rows of the log or topic at `path` in one stream. A gateway before 0.9.0 sends pages instead, which must
 * all show the same state.
 */
export async function* scan(transport: Transport, path: string, options: ScanOptions): AsyncGenerator<Row, void, void> {
  let left = options.limit ?? Infinity;
  let last: Page | undefined;
  do {
    const request = scanRequest(path, { ...options, limit: left }, last?.next_page);
    const answer = await call(transport, request, open);
    const bookmark = "rows" in answer ? answer.bookmark : logState(answer.response.headers).bookmark;
    if (last !== undefined && bookmark !== last.bookmark) {
      if ("connection" in answer) {
        answer.connection.close();
      }
      throw failure("UNAVAILABLE", "NONE", "the table changed between two pages of a scan; scan again, or upgrade the gateway");
    }
    if ("connection" in answer) {
      yield* streamed(request, answer);
      return;
    }
    yield* answer.rows.map(decodeRow);
    left -= answer.rows.length;
    last = answer;
  } while (last.next_page !== null && left > 0);
}

function scanRequest(path: string, options: ScanOptions, page: string | null | undefined): Request {
  const flag = (value: boolean | undefined): string | undefined => (value === undefined || !value ? undefined : String(value));
  const keys = { prefix: options.prefix, from_key: options.fromKey, to_key: options.toKey };
  const limit = options.limit === Infinity ? undefined : options.limit;
  const others = { ...readParameters(options), limit, page, reverse: flag(options.reverse), keys_only: flag(options.keysOnly) };
  const request = readRequest("GET", `${path}/rows${keyQuery(keys, others)}`, options);
  return { ...request, headers: { ...request.headers, Accept: "text/event-stream, application/json" } };
}

async function open(response: Response, connection: Connection): Promise<Stream | Page> {
  if (response.headers.get("Content-Type")?.startsWith("text/event-stream") === true) {
    return { response, connection };
  }
  return { ...((await response.json()) as Omit<Page, "bookmark">), bookmark: logState(response.headers).bookmark };
}

/** Only one node holds the state, so a broken stream is not resumed. */
async function* streamed(request: Request, { response, connection }: Stream): AsyncGenerator<Row, void, void> {
  const { signal } = request;
  const close = (): void => { connection.close(); };
  signal?.addEventListener("abort", close);
  try {
    for await (const { name, data } of events(response, (wait) => connection.within(SILENCE_MS, wait))) {
      signal?.throwIfAborted();
      if (name === "message") {
        yield decodeRow(JSON.parse(data) as WireRecord);
      } else if (name === "problem") {
        throw new QuorateError(JSON.parse(data) as Problem);
      } else if (name === "synced") {
        return;
      }
    }
    throw failure("UNAVAILABLE", "NONE", "the scan broke before its last row; scan again");
  } catch (thrown) {
    signal?.throwIfAborted();
    throw classify(thrown, undefined, request);
  } finally {
    signal?.removeEventListener("abort", close);
    close();
  }
}
