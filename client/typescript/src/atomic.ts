import {
  type Appended,
  bookmarkAt,
  CONDITIONS,
  type Conditions,
  DURABILITY,
  type Durability,
  durabilityParameters,
  randomId,
} from "./append.js";
import { checkFields } from "./checks.js";
import { type Acknowledgement, encodeAcknowledgement } from "./claims.js";
import { inDoubt, invalid, isKind, QuorateError } from "./errors.js";
import { call, defined, partitionLog, query, type Request, type Transport, withJson } from "./http.js";
import { KeyOrder } from "./key-order.js";
import { PartitionedTables } from "./partitioned-tables.js";
import { type Content, field, type NewRecord, toWire } from "./records.js";
import { encodeKey } from "./rows.js";

/** The records of an atomic append for one log. */
export interface Part extends Conditions {
  log: string;
  records: NewRecord | readonly NewRecord[];
  /** Use this partition of the topic. Without it, the keys of a table's part must all be in one partition. */
  partition?: number;
  /** The log is a table. */
  table?: boolean;
  /** At most 64 conditions on the rows of a table. If one does not hold, the append fails with `KEY_MISMATCH`. */
  keys?: readonly KeyCondition[];
}

/** Conditions on a table that an atomic append does not change. Its result has an empty range of offsets. */
export interface Check extends Conditions {
  log: string;
  /** Use this partition of the topic. */
  partition?: number;
  keys: readonly KeyCondition[];
}

/** What the row of a key must be. The part need not have a record with this key. */
export interface KeyCondition {
  key: Content;
  /** The version or the offset of the key's row. With `null`, the key must have no row; with `"any"`, it must have one. */
  offset: number | string | null;
}

/** Settings of an atomic append. */
export interface AppendMultiOptions extends Durability {
  /** They take effect together with the append. If a claim is lost, nothing is appended. */
  acknowledgements?: readonly (Acknowledgement & { log: string; cursor: string })[];
  /** With the same key and parts, the append can be repeated even by another process. */
  idempotencyKey?: string;
  /** Stops waiting. The records may still be appended. */
  signal?: AbortSignal;
}

interface Answer {
  parts: { first_offset: number; next_offset: number; timestamp_ms: number; incarnation: string }[];
  durable_on?: number[];
}

interface EncodedPart {
  log: string;
  /** `false` if the caller has named the partition. */
  topic: boolean | undefined;
  records: unknown[];
}

interface Sequence {
  producer: string;
  sequence: number;
}

/** Sends atomic appends exactly once. It reuses producers, because a log stores each of them for a day. */
export class AtomicAppends {
  /** By log: the producers that no call is using, and whose next sequence is certain. */
  readonly #idle = new Map<string, Sequence[]>();
  readonly #order = new KeyOrder();
  readonly tables = new PartitionedTables();

  constructor(readonly defaults: Durability) {}

  async append(transport: Transport, parts: readonly (Part | Check)[], options: AppendMultiOptions): Promise<Appended[]> {
    checkFields("the options of appendMulti", options, [...DURABILITY, "acknowledgements", "idempotencyKey", "signal"]);
    const encoded = encodeParts(parts);
    const keys = parts.flatMap(changedRows);
    if (keys.length === 0) {
      return this.#sendRouted(transport, encoded, options);
    }
    const settings = { ...options };
    const send = (timeoutMs: number): Promise<Appended[]> => this.#sendRouted({ ...transport, timeoutMs }, encoded, settings);
    return this.#order.run(keys, transport.timeoutMs, options.signal, send);
  }

  #sendRouted(transport: Transport, encoded: EncodedPart[], options: AppendMultiOptions): Promise<Appended[]> {
    return this.tables.write(encoded, (parts, drawn) => {
      const idempotencyKey = options.idempotencyKey ?? drawn;
      return this.#sendOnce(transport, parts, { ...options, ...(idempotencyKey === undefined ? {} : { idempotencyKey }) });
    });
  }

  async #sendOnce(transport: Transport, encoded: EncodedPart[], options: AppendMultiOptions): Promise<Appended[]> {
    if (options.idempotencyKey !== undefined) {
      return this.#send(transport, encoded, options);
    }
    const numbered = encoded.map((part) => ({ ...part, ...(this.#idle.get(part.log)?.pop() ?? newSequence()) }));
    try {
      return await this.#sendNumbered(transport, numbered, options);
    } catch (error) {
      if (!isKind(error, "PRODUCER_UNKNOWN")) {
        throw error;
      }
      // A log has forgotten a producer. Starting over is safe if this was the only copy of the request, or if an
      // acknowledgement of records makes a second copy fail.
      const wasSentOnce = error.problem.attempts === 1;
      if (!wasSentOnce && options.acknowledgements?.some(({ done = [] }) => done.length > 0) !== true) {
        throw error;
      }
      const renewed = encoded.map((part) => ({ ...part, ...newSequence() }));
      return this.#sendNumbered(transport, renewed, options).catch((again: unknown) => {
        throw again instanceof QuorateError && !wasSentOnce ? inDoubt(again, 2) : again;
      });
    }
  }

  async #sendNumbered(
    transport: Transport,
    parts: (Sequence & EncodedPart)[],
    options: AppendMultiOptions,
  ): Promise<Appended[]> {
    const putBack = (used: number): void => {
      for (const { log, producer, sequence, records } of parts) {
        // A part that only checks does not use its sequence.
        const next = records.length === 0 ? sequence : sequence + used;
        this.#idle.set(log, [...(this.#idle.get(log) ?? []), { producer, sequence: next }]);
      }
    };
    try {
      const appended = await this.#send(transport, parts, options);
      putBack(1);
      return appended;
    } catch (error) {
      if (error instanceof QuorateError && error.effect === "NONE" && error.kind !== "PRODUCER_UNKNOWN") {
        putBack(0);
      }
      throw error;
    }
  }

  #send(transport: Transport, parts: object[], options: AppendMultiOptions): Promise<Appended[]> {
    const request: Request = {
      method: "POST",
      path: `/v1/appends${query(durabilityParameters(options, this.defaults))}`,
      headers: defined({ "Idempotency-Key": options.idempotencyKey }),
      repeatable: true,
      deduplicated: true,
      signal: options.signal,
    };
    const acknowledgements = options.acknowledgements?.map(({ log, cursor, ...rest }) => ({
      log,
      cursor,
      ...encodeAcknowledgement(rest),
    }));
    return call(transport, withJson(request, { parts, acknowledgements }), async (response) => {
      const answer = (await response.json()) as Answer;
      return answer.parts.map((part) => ({
        firstOffset: part.first_offset,
        nextOffset: part.next_offset,
        timestampMs: part.timestamp_ms,
        position: response.headers.get("Quorate-Position") ?? "",
        incarnation: part.incarnation,
        bookmark: bookmarkAt(part.incarnation, part.next_offset),
        ...(answer.durable_on === undefined ? {} : { durableOn: answer.durable_on }),
      }));
    });
  }
}

function newSequence(): Sequence {
  return { producer: randomId(), sequence: 0 };
}

function isForTable({ table, keys }: Partial<Part>): boolean {
  return table === true || keys !== undefined;
}

/** Names the rows that a part changes, if it is known to be for a table. */
function changedRows(part: Part | Check): string[] {
  const { records = [] }: Partial<Part> = part;
  if (!isForTable(part)) {
    return [];
  }
  const all = [records].flat() as { key?: Content }[];
  return all.flatMap(({ key }) => (key === undefined ? [] : `${part.log} ${encodeKey(key)}`));
}

function encodeParts(parts: readonly (Partial<Part> & { log: string })[]): EncodedPart[] {
  const given: unknown = parts;
  if (!Array.isArray(given) || parts.length === 0) {
    throw invalid("an atomic append needs an array with at least one part, such as [{ log, records }]");
  }
  return parts.map((part) => {
    checkFields("a part", part, ["log", "partition", "records", "table", "keys", ...CONDITIONS]);
    const { records = [] } = part;
    const onlyChecks = part.keys !== undefined && Array.isArray(records) && records.length === 0;
    return {
      log: partitionLog(part.log, part.partition),
      topic: part.partition === undefined ? isForTable(part) || undefined : false,
      records: onlyChecks ? [] : toWire(records),
      expected_offset: part.expectedOffset,
      writer_epoch: part.writerEpoch,
      incarnation: part.incarnation,
      table: part.table,
      keys: part.keys === undefined ? undefined : encodeConditions(part.keys),
    };
  });
}

function encodeConditions(keys: readonly KeyCondition[]): object[] {
  const given: unknown = keys;
  if (!Array.isArray(given)) {
    throw invalid("the keys of a part must be an array, such as [{ key, offset }]");
  }
  return keys.map((condition) => {
    checkFields("a key condition", condition, ["key", "offset"]);
    return { ...field("key", condition.key), offset: condition.offset };
  });
}
