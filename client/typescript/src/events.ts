import { failure, QuorateError, type Problem } from "./errors.js";
import { backoff, Connection, classify, sleep, type Transport } from "./http.js";

/** The gateway sends a state every 5 seconds. After this silence, the connection counts as lost. */
const SILENCE_MS = 20_000;

/** A request for events. */
interface Stream {
  path: string;
  headers?: Record<string, string>;
  /** Continue after the event with this id. */
  after?: string | undefined;
  /** Each reconnection has the transport's timeout too. */
  timesOut?: boolean;
  signal?: AbortSignal | undefined;
}

/** A server-sent event. */
export interface ServerEvent {
  name: string;
  id: string | undefined;
  data: string;
  /** The id after which its connection has continued, unless that is the first one. */
  resumedAfter?: string | undefined;
}

/** Yields the events of a stream. Once the first connection has worked, it reconnects, by default without a time limit. */
export async function* serverEvents(transport: Transport, options: Stream): AsyncGenerator<ServerEvent, void, void> {
  const { path } = options;
  let id = options.after;
  let deadline = Date.now() + transport.timeoutMs;
  for (let attempt = 0; ; attempt++) {
    const resumedAfter = id;
    const gateway = transport.gateways.choose(path);
    const connection = new Connection(options.signal);
    const watch = <T>(wait: () => Promise<T>): Promise<T> =>
      connection.within(Math.min(SILENCE_MS, deadline - Date.now()), wait).catch((thrown: unknown) => {
        throw classify(thrown, gateway, { method: "GET" });
      });
    let error = failure("UNAVAILABLE", "NONE", "the gateway ended the stream before its first event");
    try {
      const headers = { Accept: "text/event-stream", ...options.headers, ...(id === undefined ? {} : { "Last-Event-ID": id }) };
      const response = await watch(() => connection.send(transport, gateway, { method: "GET", path, headers }));
      for await (const event of events(response, watch)) {
        if (event.name === "problem") {
          throw new QuorateError(JSON.parse(event.data) as Problem);
        }
        [attempt, deadline] = [0, Infinity];
        // States and gaps have ids too, so that a reconnection before the next record starts in the right place.
        id = event.id ?? id;
        event.resumedAfter = resumedAfter;
        yield event;
      }
    } catch (thrown) {
      options.signal?.throwIfAborted();
      if (!(thrown instanceof QuorateError)) {
        throw thrown;
      }
      error = await connection.checkRefusal(gateway, thrown, deadline);
      if (!error.problem.retryable) {
        throw error;
      }
      error = transport.gateways.review(gateway, path, error);
    } finally {
      connection.close();
    }
    if (options.timesOut === true) {
      deadline = Math.min(deadline, Date.now() + transport.timeoutMs);
    }
    const pause = backoff(attempt);
    if (Date.now() + pause >= deadline) {
      throw error;
    }
    await sleep(pause, options.signal);
  }
}

/** The events of a response. `watch` limits each wait for the gateway. */
export async function* events(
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
    text += value;
    // A large record is one line in hundreds of pieces. Searching all of them after each piece would take seconds.
    if (value.includes("\n")) {
      const complete = text.split("\n\n");
      text = complete.pop() ?? "";
      yield* complete.map(parse);
    }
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
