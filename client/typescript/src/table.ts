import { type Appended, type AppendOptions, CONDITIONS, DURABILITY } from "./append.js";
import type { AtomicAppends, KeyCondition } from "./atomic.js";
import { Cache, type CacheOptions } from "./cache.js";
import { checkFields } from "./checks.js";
import { invalid } from "./errors.js";
import { type Change, follow, type FollowOptions } from "./follow.js";
import type { Transport } from "./http.js";
import type { Content, NewHeaders, Value } from "./records.js";
import {
  checkKey,
  type Found,
  type FoundMany,
  GET_OPTIONS,
  type GetOptions,
  lookUp,
  type Row,
  scan,
  type ScanOptions,
} from "./rows.js";

/** Settings of a put or a delete. If a condition on the key does not hold, it fails with `KEY_MISMATCH`. */
export interface WriteOptions extends AppendOptions {
  /**
   * The key's row has this offset; with `null`, the key has no row. Add `incarnation` if the table may have been
   * deleted and created again.
   */
  ifOffset?: number | null;
  /** The key has no row. */
  ifAbsent?: boolean;
  headers?: NewHeaders;
}

/**
 * A log that also keeps the latest record of each key. Keys are strings or bytes; a string is its UTF-8.
 *
 * ```ts
 * await quorate.putLog("users", { table: {} });
 * const users = quorate.table("users");
 * const { row } = await users.get("ada");
 * await users.put("ada", { visits: 1 }, { ifOffset: row?.offset ?? null });
 * ```
 */
export class Table {
  readonly #transport: Transport;
  readonly #atomic: AtomicAppends;

  /** Use {@link Quorate.table}. */
  constructor(transport: Transport, atomic: AtomicAppends, readonly name: string) {
    this.#transport = transport;
    this.#atomic = atomic;
  }

  /** Returns the row of a key, if it has one. */
  async get(key: Content, options: GetOptions = {}): Promise<Found> {
    checkFields("the options of get", options, GET_OPTIONS);
    const { rows, ...state } = await lookUp(this.#transport, this.name, [key], options);
    return { row: rows[0], ...state };
  }

  /** Returns the rows of 1 to 1000 keys, all from one state. */
  async getMany(keys: readonly Content[], options: GetOptions = {}): Promise<FoundMany> {
    checkFields("the options of getMany", options, GET_OPTIONS);
    const given: unknown = keys;
    if (!Array.isArray(given)) {
      throw invalid("getMany needs an array of keys");
    }
    return lookUp(this.#transport, this.name, keys, options);
  }

  /** Sets the value of a key, exactly once. The row's offset is `firstOffset`. Calls that overlap have no order. */
  put(key: Content, value: Value, options: WriteOptions = {}): Promise<Appended> {
    return this.#write("put", { key, value }, options);
  }

  /** Deletes a key exactly once, whether or not it has a row. */
  delete(key: Content, options: WriteOptions = {}): Promise<Appended> {
    return this.#write("delete", { key, deleted: true }, options);
  }

  /**
   * Yields rows, sorted by the bytes of their keys. They are fetched in pages of up to 1000 rows or 4 MiB, and a page may
   * show a later state than the one before. For all rows of one state, use {@link follow} up to its first `synced`.
   */
  scan(options: ScanOptions = {}): AsyncGenerator<Row, void, void> {
    checkFields("the options of scan", options, [...GET_OPTIONS, "prefix", "fromKey", "toKey", "limit"]);
    return scan(this.#transport, this.name, options);
  }

  /**
   * Yields all rows, then `synced`, then each change, also when connections, gateways and nodes fail. If changes were
   * trimmed before they arrived, it scans again, and yields the differences and another `synced`.
   */
  follow(options: FollowOptions = {}): AsyncGenerator<Change, void, void> {
    checkFields("the options of follow", options, [...GET_OPTIONS, "prefix"]);
    return follow(this.#transport, this.name, options);
  }

  /** Loads the rows into memory, and keeps them current. */
  cached(options: CacheOptions = {}): Promise<Cache> {
    return Cache.open(this.#transport, this.name, options);
  }

  async #write(
    what: string,
    record: { key: Content; value: Value } | { key: Content; deleted: true },
    options: WriteOptions,
  ): Promise<Appended> {
    const step = [...DURABILITY, "idempotencyKey", "signal"] as const;
    checkFields(`the options of ${what}`, options, ["ifOffset", "ifAbsent", "headers", ...CONDITIONS, ...step]);
    checkKey(record.key);
    const records = { ...record, ...pick(options, ["headers"]) };
    const part = { log: this.name, records, table: true, keys: conditions(record.key, options), ...pick(options, CONDITIONS) };
    const [appended] = await this.#atomic.append(this.#transport, [part], pick(options, step));
    return appended as Appended;
  }
}

function conditions(key: Content, options: WriteOptions): KeyCondition[] {
  const { ifOffset, ifAbsent = false } = options;
  if (typeof ifAbsent !== "boolean") {
    throw invalid(`ifAbsent must be a boolean, not ${typeof ifAbsent}`);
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
