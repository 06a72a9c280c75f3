import { failure, type Problem, QuorateError } from "./errors.js";
import { events } from "./events.js";
import { call, classify, type Connection, type InPartition, type Request, type Transport } from "./http.js";
import { readParameters } from "./read.js";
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

/** A stream that is silent for this long counts as broken. */
const SILENCE_MS = 30_000;

/** Asks for all rows of the log or topic at `path` in one stream. */
export async function* scan(transport: Transport, path: string, options: ScanOptions & InPartition): AsyncGenerator<Row, void, void> {
  const request = scanRequest(path, options);
  yield* streamed(request, await call(transport, request, open));
}

function scanRequest(path: string, options: ScanOptions & InPartition): Request {
  const flag = (value: boolean | undefined): string | undefined => (value === undefined || !value ? undefined : String(value));
  const keys = { prefix: options.prefix, from_key: options.fromKey, to_key: options.toKey };
  const limit = options.limit === Infinity ? undefined : options.limit;
  const others = { ...readParameters(options), limit, reverse: flag(options.reverse), keys_only: flag(options.keysOnly) };
  const request = readRequest("GET", `${path}/rows${keyQuery(keys, others)}`, options);
  return { ...request, headers: { ...request.headers, Accept: "text/event-stream, application/json" } };
}

async function open(response: Response, connection: Connection): Promise<Stream> {
  if (response.headers.get("Content-Type")?.startsWith("text/event-stream") !== true) {
    await response.body?.cancel();
    throw failure("UNSUPPORTED", "NONE", "the gateway does not stream a scan; finish the cluster's upgrade first");
  }
  return { response, connection };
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
