import { checkFields } from "./checks.js";
import { serverEvents } from "./events.js";
import { logPath, query, type Transport } from "./http.js";
import { readParameters, START, type Start } from "./read.js";
import { decode, type LogRecord, type WireRecord } from "./records.js";
import { type BothSpellings, bothSpellings, camel } from "./spelling.js";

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
  /** Includes this state and all records before it. */
  bookmark: string;
}

/** Where a tail starts, and when it ends. */
export interface TailOptions extends Start {
  /** Continue after the record with this id. */
  after?: string;
  /** How fresh the gateway has to prove its view to be. Default: the log's read level. */
  maxStalenessMs?: number | "any";
  /** Start only when the log has reached this bookmark, of an append or of a read at any site. */
  bookmark?: string;
  /** Called every few seconds, also while nothing is appended. */
  onState?: (state: State) => void;
  /** With `onTrimmed: "skip"`: called with the offsets that were skipped. */
  onGap?: (gap: Span) => void;
  signal?: AbortSignal;
}

/** Returns the records of a log. Once the first connection has worked, it reconnects without a time limit. */
export function tail(transport: Transport, log: string, options: TailOptions): AsyncGenerator<TailedRecord, void, void> {
  checkFields("the options of tail", options, [...START, "after", "maxStalenessMs", "bookmark", "onState", "onGap", "signal"]);
  const path = `${logPath(log)}/tail${query(readParameters(options))}`;
  return follow(transport, path, options);
}

async function* follow(transport: Transport, path: string, options: TailOptions): AsyncGenerator<TailedRecord, void, void> {
  for await (const event of serverEvents(transport, { path, after: options.after, signal: options.signal })) {
    if (event.name === "state") {
      options.onState?.(bothSpellings(JSON.parse(event.data) as WireState));
    } else if (event.name === "gap") {
      options.onGap?.(camel(JSON.parse(event.data)) as Span);
    } else if (event.name === "message") {
      yield { ...decode(JSON.parse(event.data) as WireRecord), id: event.id ?? "" };
    }
  }
}
