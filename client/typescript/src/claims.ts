import { randomId } from "./append.js";
import { checkFields } from "./checks.js";
import { type CursorMode, cursorPath, type Place } from "./cursors.js";
import { failure } from "./errors.js";
import { callJson, type Request, type Transport } from "./http.js";
import { type Content, content, decode, field, type LogRecord, type WireRecord } from "./records.js";
import { camel } from "./spelling.js";
import type { Span } from "./tail.js";

/** Where to move records that keep failing. */
export interface DeadLetterPolicy {
  /** Unless the source is a topic, it must be in the source's group: put the same `{tag}` into both names. */
  log: string;
  /** The maximum number of deliveries of a record. */
  attempts: number;
}

/** A record that was moved to a dead-letter log. */
export interface DeadLetter {
  /** Its offset in the source log. */
  offset: number;
  /** The dead-letter log. */
  log: string;
  attempts: number;
  error: string;
}

/** How to claim records. */
export interface ClaimOptions {
  /** 32 hexadecimal digits. The same attempt gets the same claim with a new lease. Default: a random one. */
  attempt?: string;
  /** The worker's name in the cursor's description. At most 64 bytes. */
  worker?: string;
  /** How long no other worker can take over. Default: 30 s. */
  leaseMs?: number;
  /** Default: 1 on a shared cursor. On an ordered one it is the size of the page, by default 1000. */
  maxRecords?: number;
  /** If there are no records, wait this long for one. Keep it below a third of the lease. */
  waitMs?: number;
  /** Creates the cursor if it is missing. Default: ordered, at the oldest record. */
  create?: { mode?: CursorMode; start?: Place };
  /** Moves records that have used up their attempts. `check: false` skips the check of the dead-letter log. */
  deadLetter?: DeadLetterPolicy & { check?: boolean };
  /** On an ordered cursor of a table, include the old records that compaction has kept. Their offsets have gaps. */
  compacted?: boolean;
  signal?: AbortSignal;
}

/** A record that was handed to a worker. */
export interface DeliveredRecord extends LogRecord {
  /** How many times it was delivered, including this time. */
  deliveries: number;
}

/** Records that were trimmed before they were acknowledged. Others in the span may have been acknowledged. */
export interface Missed extends Span {
  records: number;
}

/** The answer to a claim. */
export interface Claimed {
  /** The claim's number, for acknowledgements. `null` if there is nothing for this worker. */
  claim: number | null;
  attempt: string;
  mode: CursorMode | null;
  incarnation: string;
  /** The first records of the claim, up to about 4 MiB. */
  records: DeliveredRecord[];
  /** All offsets of the claim. On an ordered cursor it has no end. */
  handed: { fromOffset: number; toOffset: number | null; deliveries: number }[];
  /** A worker that has records of this cursor, if this one got none. */
  holder: string | null;
  /** Even without new records, there may be work after this time. */
  retryAfterMs: number | null;
  nextOffset: number;
  /** What workers have stored with the cursor. */
  state: Content;
  missed: Missed | null;
  /** The records that this call has moved. */
  deadLetters: DeadLetter[];
  /** The shared cursor is at one of its limits, and hands out no new records. */
  full: boolean;
}

/** What a worker reports about a claim. */
export interface Acknowledgement {
  claim: number;
  incarnation?: string;
  /** Finished records. On an ordered cursor, all earlier ones are acknowledged too. */
  done?: readonly (Span | number)[];
  /** Records to deliver again. On an ordered cursor, this ends the claim. */
  back?: readonly (Span | number)[];
  /** Gives back all that is left, and ends the claim. */
  release?: boolean;
  /** What is given back is not delivered before this time has passed. */
  delayMs?: number;
  /** Renews the lease. */
  leaseMs?: number;
  /** Stored with the cursor, for the next claims. At most 4 KiB. */
  state?: Content;
  /** Only with `release` alone: this claim does not count as a delivery of the records from this offset on. */
  untriedFrom?: number;
  /** The records in `back` don't use an attempt. It can't be part of an append. */
  untried?: boolean;
}

interface Answer {
  records: (WireRecord & { deliveries: number })[];
  state?: string;
  state_base64?: string;
  claim: number | null;
  takes_untried?: boolean;
}

export async function claim(transport: Transport, log: string, cursor: string, options: ClaimOptions): Promise<Claimed> {
  const known = ["attempt", "worker", "leaseMs", "maxRecords", "waitMs", "create", "deadLetter", "compacted", "signal"] as const;
  checkFields("the options of claim", options, known);
  const { create, deadLetter, waitMs, signal } = options;
  if (create !== undefined) {
    checkFields("create", create, ["mode", "start"]);
  }
  if (deadLetter !== undefined) {
    checkFields("deadLetter", deadLetter, ["log", "attempts", "check"]);
  }
  const request = { ...post(log, cursor, "claims"), waitMs: waitMs ?? 0, signal };
  const { records, state, state_base64, takes_untried, ...rest } = await callJson<Answer>(transport, request, {
    // Chosen here, so that a retry gets the same claim.
    attempt: options.attempt ?? randomId(),
    worker: options.worker,
    lease_ms: options.leaseMs,
    max_records: options.maxRecords,
    wait_ms: waitMs,
    create,
    dead_letter: deadLetter,
    compacted: options.compacted,
  });
  // A gateway doesn't report its release. Where this field is not set, locks and attempts follow other rules.
  if (takes_untried !== true) {
    const effect = rest.claim === null ? "NONE" : "APPLIED";
    throw failure("UNSUPPORTED", effect, "the gateway or its nodes are too old for this client; finish the cluster's upgrade first");
  }
  return {
    ...(camel(rest) as Omit<Claimed, "records" | "state">),
    records: records.map((record) => ({ ...decode(record), deliveries: record.deliveries })),
    state: content(state, state_base64) ?? "",
  };
}

export async function acknowledge(
  transport: Transport,
  log: string,
  cursor: string,
  acknowledgement: Acknowledgement,
  signal?: AbortSignal,
): Promise<{ cursorOffset: number }> {
  const request = { ...post(log, cursor, "acknowledgements"), signal };
  const answer = await callJson<{ cursor_offset: number }>(transport, request, encodeAcknowledgement(acknowledgement));
  return { cursorOffset: answer.cursor_offset };
}

/** Appends a record to the dead-letter log and acknowledges it, atomically. */
export async function moveToDeadLetters(
  transport: Transport,
  log: string,
  cursor: string,
  move: DeadLetter & { claim: number; incarnation: string; any_group?: true },
): Promise<DeadLetter> {
  return callJson(transport, post(log, cursor, "dead-letters"), move);
}

export function encodeAcknowledgement(given: Acknowledgement): object {
  const known = ["claim", "incarnation", "done", "back", "release", "delayMs", "leaseMs", "state"] as const;
  checkFields("an acknowledgement", given, [...known, "untriedFrom", "untried"]);
  return {
    claim: given.claim,
    incarnation: given.incarnation,
    done: given.done?.map(encodeSpan),
    back: given.back?.map(encodeSpan),
    release: given.release,
    delay_ms: given.delayMs,
    lease_ms: given.leaseMs,
    ...(given.state === undefined ? {} : field("state", given.state)),
    untried_from: given.untriedFrom,
    untried: given.untried,
  };
}

function encodeSpan(span: Span | number): object | number {
  if (typeof span === "number") {
    return span;
  }
  checkFields("a span", span, ["fromOffset", "toOffset"]);
  return { from_offset: span.fromOffset, to_offset: span.toOffset };
}

function post(log: string, cursor: string, what: string): Request {
  return { method: "POST", path: `${cursorPath(log, cursor)}/${what}`, repeatable: true };
}
