import { type Appended, type AppendOptions, CONDITIONS, DURABILITY } from "./append.js";
import type { AtomicAppends, KeyCondition } from "./atomic.js";
import { Cache, type CacheOptions } from "./cache.js";
import { checkFields } from "./checks.js";
import { invalid } from "./errors.js";
import { type Change, follow, type FollowOptions } from "./follow.js";
import { logPath, partitionParameter, type Transport } from "./http.js";
import type { Content, NewHeaders, Ttl, Value } from "./records.js";
import {
  checkKey,
  type DeletedRows,
  deletePrefix,
  type DeletePrefixOptions,
  type Found,
  type FoundMany,
  GET_OPTIONS,
  type GetOptions,
  lookUp,
  type Row,
  type Target,
} from "./rows.js";
import { RANGE, scan, type ScanOptions } from "./scan.js";

/** Settings of a put or a delete. If a condition on the key does not hold, it fails with `KEY_MISMATCH`. */
export interface WriteOptions extends Omit<AppendOptions, "partition"> {
  /** The key is as a get has found it: its row has this {@link Found.version}; with `null`, it has no row. */
  ifVersion?: string | null | undefined;
  /** The key's row has this offset, which a row of a later table can have too; with `null`, the key has no row. */
  ifOffset?: number | null;
  /** The key has no row. */
  ifAbsent?: boolean;
  /** The key has a row, whichever it is. */
  ifPresent?: boolean;
  /** Only for a put: the row expires after this time. Default: the table's `defaultTtlMs`. */
  ttlMs?: Ttl;
  headers?: NewHeaders;
}

/**
 * A log that also keeps the latest record of each key. Keys are strings or bytes; a string is its UTF-8.
 *
 * ```ts
 * await quorate.putLog("users", { table: {} });
 * const users = quorate.table("users");
 * const { version } = await users.get("ada");
 * await users.put("ada", { visits: 1 }, { ifVersion: version });
 * ```
 *
 * In a topic with several partitions, gets and writes find each key's partition. Scans, followers and caches fail
 * with `INVALID`, unless the handle names a partition.
 */
export class Table {
  readonly #transport: Transport;
  readonly #atomic: AtomicAppends;
  readonly #target: Target;

  /** Use {@link Quorate.table}. */
  constructor(transport: Transport, atomic: AtomicAppends, readonly name: string, partition?: number) {
    this.#transport = transport;
    this.#atomic = atomic;
    this.#target = { table: name, partition: partitionParameter({ partition }).partition };
  }

  /** Returns the row of a key, if it has one. */
  async get(key: Content, options: GetOptions = {}): Promise<Found> {
    checkFields("the options of get", options, GET_OPTIONS);
    const { rows, version = null, ...state } = await lookUp(this.#transport, this.#target, [key], options);
    return { row: rows[0], version, ...state };
  }

  /** Returns the rows of up to 1000 keys, from one state of each partition. */
  async getMany(keys: readonly Content[], options: GetOptions = {}): Promise<FoundMany> {
    checkFields("the options of getMany", options, GET_OPTIONS);
    return lookUp(this.#transport, this.#target, keys, options);
  }

  /**
   * Sets the value of a key, exactly once. The row's offset is `firstOffset`. A client's puts and deletes of one key take
   * effect in the order of the calls, except for one that fails with an unknown effect or is aborted.
   */
  put(key: Content, value: Value, options: WriteOptions = {}): Promise<Appended> {
    return this.#write("put", { key, value }, options);
  }

  /** Deletes a key exactly once, whether or not it has a row. */
  delete(key: Content, options: WriteOptions = {}): Promise<Appended> {
    return this.#write("delete", { key, deleted: true }, options);
  }

  /**
   * Deletes the rows whose keys begin with `prefix`; the empty one deletes all. It takes atomic steps of up to 1000 keys.
   * Rows that are written during the call may stay.
   */
  async deletePrefix(prefix: Content, options: DeletePrefixOptions = {}): Promise<DeletedRows> {
    checkFields("the options of deletePrefix", options, ["writerEpoch", "incarnation", "ack", "signal"]);
    checkKey(prefix);
    return deletePrefix(this.#transport, this.#target, prefix, { ...options, ack: options.ack ?? this.#atomic.defaults.ack ?? "quorum" });
  }

  /**
   * Yields rows of one state, sorted by the bytes of their keys. Only one node holds that state, for at most five minutes.
   * So a scan that breaks is not resumed: it throws a retryable error.
   */
  scan(options: ScanOptions = {}): AsyncGenerator<Row, void, void> {
    checkFields("the options of scan", options, [...GET_OPTIONS, ...RANGE]);
    return scan(this.#transport, logPath(this.name), { ...options, partition: this.#target.partition });
  }

  /**
   * Yields all rows, then `synced`, then each change, also when connections, gateways and nodes fail. If changes were
   * trimmed before they arrived, it scans again, and yields the differences and another `synced`.
   */
  follow(options: FollowOptions = {}): AsyncGenerator<Change, void, void> {
    checkFields("the options of follow", options, [...GET_OPTIONS, "prefix"]);
    return follow(this.#transport, this.#target, options);
  }

  /** Loads the rows into memory, and keeps them current. */
  cached(options: CacheOptions = {}): Promise<Cache> {
    return Cache.open(this.#transport, this.#target, options);
  }

  async #write(
    what: string,
    record: { key: Content; value: Value } | { key: Content; deleted: true },
    options: WriteOptions,
  ): Promise<Appended> {
    const step = [...DURABILITY, "idempotencyKey", "signal"] as const;
    checkFields(`the options of ${what}`, options, ["ifVersion", "ifOffset", "ifAbsent", "ifPresent", "ttlMs", "headers", ...CONDITIONS, ...step]);
    checkKey(record.key);
    const records = { ...record, ...pick(options, ["headers", "ttlMs"]) };
    const { partition } = this.#target;
    const where = { log: this.name, table: true, ...(partition === undefined ? {} : { partition }) };
    const part = { ...where, records, keys: conditions(record.key, options), ...pick(options, CONDITIONS) };
    const [appended] = await this.#atomic.append(this.#transport, [part], pick(options, step));
    return appended as Appended;
  }
}

function conditions(key: Content, options: WriteOptions): KeyCondition[] {
  const { ifOffset, ifAbsent = false, ifPresent = false } = options;
  if (typeof ifAbsent !== "boolean") {
    throw invalid(`ifAbsent must be a boolean, not ${typeof ifAbsent}`);
  }
  if (typeof ifPresent !== "boolean") {
    throw invalid(`ifPresent must be a boolean, not ${typeof ifPresent}`);
  }
  if ("ifVersion" in options) {
    if (options.ifVersion === undefined || ifAbsent || ifPresent || ifOffset !== undefined) {
      throw invalid("ifVersion must be a version from get, or null, and can't be combined with another condition");
    }
    return [{ key, offset: options.ifVersion }];
  }
  if (ifPresent) {
    if (ifAbsent || ifOffset !== undefined) {
      throw invalid("ifPresent can't be combined with ifOffset or ifAbsent");
    }
    return [{ key, offset: "any" }];
  }
  if (ifOffset === undefined) {
    // `ifOffset: row?.offset` must not become a write without a condition.
    if ("ifOffset" in options && !ifAbsent) {
      throw invalid("ifOffset is undefined; pass null if the key must have no row, or leave it out");
    }
    return ifAbsent ? [{ key, offset: null }] : [];
  }
  if (ifAbsent) {
    throw invalid("ifOffset can't be combined with ifAbsent");
  }
  return [{ key, offset: ifOffset }];
}

function pick<T extends object, Name extends keyof T>(from: T, names: readonly Name[]): Pick<T, Name> {
  return Object.fromEntries(names.map((name) => [name, from[name]])) as Pick<T, Name>;
}
