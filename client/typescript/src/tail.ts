import { checkFields } from "./checks.js";
import { failure, QuorateError, type Problem } from "./errors.js";
import { backoff, Connection, classify, logPath, query, sleep, type Transport } from "./http.js";
import { readParameters, START, type Start } from "./read.js";
import { decode, type LogRecord, type WireRecord } from "./records.js";
import { type BothSpellings, bothSpellings, camel } from "./spelling.js";

/** The gateway sends a state every 5 seconds. After this silence, the connection counts as lost. */
const SILENCE_MS = 20_000;

/** A record of a tail. */
export interface TailedRecord extends LogRecord {
  /** Store it with your results, and give it to {@link TailOptions.after} to continue after a restart. */
  id: string;
}

/** The offsets from `fromOffset` up to, but not including, `toOffset`. */
export interface Span {
  fromOffset: number;
  toOffset: number;
}

/** How fresh a tail is. */
export type State = BothSpellings<WireState>;

interface WireState {
  /** The offset of the next record that the tail yields. */
  next_offset: number;
  /** The offset that the log's next record will get. */
  end_offset: number;
  /** The tail has everything that was acknowledged longer ago than this; `null` if unknown. */
  age_ms: number | null;
  position: string;
  /** Includes this state and all records before it. Gateways before 0.8.0 omit it. */
  bookmark?: string;
}

/** Where a tail starts, and when it ends. */
export interface TailOptions extends Start {
  /** Continue after the record with this id. */
  after?: string;
  /** How fresh the gateway has to prove its view to be. Default: `"any"`. */
  maxStalenessMs?: number | "any";
  /** Start only when the log has reached this bookmark, of an append or of a read at any site. */
  bookmark?: string;
  /** Called every few seconds, also while nothing is appended. */
  onState?: (state: State) => void;
  /** With `onTrimmed: "skip"`: called with the offsets that were skipped. */
  onGap?: (gap: Span) => void;
  signal?: AbortSignal;
}

/** A server-sent event. */
interface ServerEvent {
  name: string;
  id: string | undefined;
  data: string;
}

/** Returns the records of a log. Once the first connection has worked, it reconnects without a time limit. */
export function tail(transport: Transport, log: string, options: TailOptions): AsyncGenerator<TailedRecord, void, void> {
  checkFields("the options of tail", options, [...START, "after", "maxStalenessMs", "bookmark", "onState", "onGap", "signal"]);
  return follow(transport, `${logPath(log)}/tail${query(readParameters(options))}`, options);
}

async function* follow(transport: Transport, path: string, options: TailOptions): AsyncGenerator<TailedRecord, void, void> {
  let id = options.after;
  let deadline = Date.now() + transport.timeoutMs;
  for (let attempt = 0; ; attempt++) {
    const connection = new Connection(options.signal);
    // Only errors from here are the connection's. Others may come from the caller's callbacks.
    const watch = <T>(wait: () => Promise<T>): Promise<T> =>
      connection.within(Math.min(SILENCE_MS, deadline - Date.now()), wait).catch((thrown: unknown) => {
        throw classify(thrown, transport, { method: "GET" });
      });
    let error = failure("UNAVAILABLE", "NONE", "the gateway ended the tail before its first event");
    try {
      const headers = { Accept: "text/event-stream", ...(id === undefined ? {} : { "Last-Event-ID": id }) };
      const response = await watch(() => connection.send(transport, { method: "GET", path, headers }));
      for await (const event of events(response, watch)) {
        if (event.name === "problem") {
          throw new QuorateError(JSON.parse(event.data) as Problem);
        }
        [attempt, deadline] = [0, Infinity];
        // States and gaps have ids too, so that a reconnection before the next record starts in the right place.
        id = event.id ?? id;
        if (event.name === "state") {
          options.onState?.(bothSpellings(JSON.parse(event.data) as WireState));
        } else if (event.name === "gap") {
          options.onGap?.(camel(JSON.parse(event.data)) as Span);
        } else if (event.name === "message") {
          yield { ...decode(JSON.parse(event.data) as WireRecord), id: id ?? "" };
        }
      }
    } catch (thrown) {
      options.signal?.throwIfAborted();
      if (!(thrown instanceof QuorateError && thrown.problem.retryable)) {
        throw thrown;
      }
      error = thrown;
    } finally {
      connection.close();
    }
    const pause = backoff(attempt);
    if (Date.now() + pause >= deadline) {
      throw error;
    }
    await sleep(pause, options.signal);
  }
}

/** The events of a response. `watch` limits each wait for the gateway. */
async function* events(
  response: Response,
  watch: <T>(wait: () => Promise<T>) => Promise<T>,
): AsyncGenerator<ServerEvent, void, void> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  if (reader === undefined) {
    throw failure("UNAVAILABLE", "NONE", "the answer has no body");
  }
  let text = "";
  for (;;) {
    const { done, value } = await watch(() => reader.read());
    if (done) {
      return;
    }
    const complete = (text + value).split("\n\n");
    text = complete.pop() ?? "";
    yield* complete.map(parse);
  }
}

/** The lines of an event, as the gateway writes them. */
function parse(text: string): ServerEvent {
  const event: ServerEvent = { name: "message", id: undefined, data: "" };
  for (const line of text.split("\n")) {
    const colon = line.indexOf(": ");
    const [field, value] = [line.slice(0, colon), line.slice(colon + 2)];
    if (field === "event") {
      event.name = value;
    } else if (field === "id") {
      event.id = value;
    } else if (field === "data") {
      event.data = value;
    }
  }
  return event;
}
