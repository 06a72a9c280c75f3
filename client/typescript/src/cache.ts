import { bookmarkAt } from "./append.js";
import { checkFields } from "./checks.js";
import { invalid, QuorateError } from "./errors.js";
import { type Change, type Step, steps } from "./follow.js";
import { call, logPath, query, sleep, type Transport } from "./http.js";
import { type LogState, logState } from "./read.js";
import type { Content } from "./records.js";
import { checkKeys, encodeKey, GET_OPTIONS, type GetOptions, lookUp, type Row, type Target } from "./rows.js";

/** Settings of a cache. */
export interface CacheOptions {
  /** Keep only the keys that begin like this. The gateway answers for the others. */
  prefix?: Content;
  /** How often the cache proves its age: from 100 to 5000. Default: 1000. Use less than half of your staleness bound. */
  refreshMs?: number;
  /** The staleness bound of reads that name none. Without it, they meet the log's read level, and ask the gateway. */
  maxStalenessMs?: number | "any";
  /** Closes the cache, also while it loads. */
  signal?: AbortSignal;
}

/** The answer of a cache. */
export interface Cached {
  /** A local answer shares its row with the cache, so don't change it. */
  row: Readonly<Row> | undefined;
  /** Whether the cache has answered without the gateway. */
  local: boolean;
  /** The answer includes the table up to here. */
  bookmark: string;
  /** The answer has everything that was acknowledged longer ago than this. Missing if unknown. */
  ageMs?: number;
}

/** The answer of a cache about several keys. */
export interface CachedMany extends Omit<Cached, "row"> {
  /** In the order of the request. Keys without a row are left out. */
  rows: Readonly<Row>[];
}

/** A staleness bound in milliseconds. With 0, a read is linearizable. */
type Bound = number | "any";

function boundOf(level: string): Bound {
  return level === "eventual" ? "any" : Number(/^bounded:(\d+)ms$/.exec(level)?.[1] ?? 0);
}

/** The limits of a get. An encoded key has three characters for each byte. */
const MAX_KEYS = 1000;
const MAX_ENCODED_KEY_LENGTH = 3 * 4096;

/** Starts a stopwatch that runs on in a suspended machine, and when the system's clock is set back. */
function stopwatch(): () => number {
  const [wall, steady] = [Date.now(), performance.now()];
  return () => Math.max(Date.now() - wall, performance.now() - steady);
}

/** Everything that was acknowledged more than `ageMs()` ago is below `endOffset`. */
interface Proof {
  endOffset: number;
  ageMs: () => number;
}

/** Limits the memory while the stream is stalled. */
const MAX_PENDING_PROOFS = 16;

/**
 * The rows of a table in memory, kept current by following it. Close it when you are done.
 *
 * An event of the stream proves no age, because it may have waited in a proxy or a socket for any time. So the cache
 * asks where the table ends, measures from before it sent that question, and counts the answer as its own age once the
 * stream has reached that end.
 */
export class Cache {
  readonly #transport: Transport;
  readonly #target: Target;
  readonly #prefix: string;
  readonly #rows = new Map<string, Row>();
  readonly #defaultBound: Bound | undefined;
  /** The cluster's operator allows no looser bound. */
  #allowedBound: Bound = "any";
  /** The table's, as of the last refresh. */
  #defaultTtlMs: number | undefined;
  /** Its reason is what later calls throw. */
  readonly #closed = new AbortController();
  /** The cache has stopped following. */
  readonly #ended = new AbortController();
  #reached = { incarnation: "", nextOffset: 0 };
  /** During a scan, the rows are a mixture of two states. */
  #scanning = true;
  #proof: Proof | undefined;
  #pending: Proof[] = [];

  private constructor(transport: Transport, target: Target, prefix: Content, defaultBound: Bound | undefined) {
    this.#defaultBound = defaultBound;
    this.#transport = transport;
    this.#target = target;
    this.#prefix = encodeKey(prefix);
  }

  /** Use {@link Table.cached}. */
  static async open(transport: Transport, target: Target, options: CacheOptions): Promise<Cache> {
    checkFields("the options of cached", options, ["prefix", "refreshMs", "maxStalenessMs", "signal"]);
    const { prefix = "", refreshMs = 1000, signal } = options;
    signal?.throwIfAborted();
    const cache = new Cache(transport, target, prefix, options.maxStalenessMs);
    const ended = cache.#ended.signal;
    const end = (reason: unknown): void => { cache.#end(reason); };
    signal?.addEventListener("abort", () => { cache.#close(signal.reason); }, { signal: cache.#closed.signal });
    await new Promise<void>((loaded, failed) => {
      ended.addEventListener("abort", () => { failed(ended.reason as Error); });
      const scanned = new Promise<void>((synced) => {
        cache.#follow(steps(transport, target, { prefix, signal: ended }, refreshMs), synced).catch(end);
      });
      scanned.then(() => cache.#refresh(refreshMs, loaded)).catch(end);
    }).catch((error: unknown) => {
      cache.#close(error);
      throw error;
    });
    return cache;
  }

  /** The number of rows in memory. */
  get size(): number {
    return this.#rows.size;
  }

  /** The cache has everything that was acknowledged longer ago than this; `undefined` if unknown. */
  get ageMs(): number | undefined {
    return this.#proof === undefined ? undefined : Math.ceil(this.#proof.ageMs());
  }

  /**
   * Why the cache has stopped following, for example because the table was deleted. It then holds no rows, and all reads
   * go to the gateway.
   */
  get failure(): Error | undefined {
    return this.#ended.signal.reason as Error | undefined;
  }

  /**
   * Returns the row of a key. It answers locally if `maxStalenessMs` (of the call, or else of the cache), `bookmark` or
   * both are given and provably met. Otherwise it asks the gateway, as it does for a row that may have expired.
   */
  async get(key: Content, options: GetOptions = {}): Promise<Cached> {
    const { rows, ...state } = await this.getMany([key], options);
    return { row: rows[0], ...state };
  }

  /** Like {@link get}, for up to 1000 keys from one state. */
  async getMany(keys: readonly Content[], given: GetOptions = {}): Promise<CachedMany> {
    checkFields("the options of get", given, GET_OPTIONS);
    checkKeys(keys);
    this.#closed.signal.throwIfAborted();
    given.signal?.throwIfAborted();
    const maxStalenessMs = given.maxStalenessMs ?? this.#defaultBound;
    const options = maxStalenessMs === undefined ? given : { ...given, maxStalenessMs };
    const encoded = keys.map(encodeKey);
    const { ageMs } = this;
    const rows = encoded.flatMap((key) => this.#rows.get(key) ?? []);
    if (this.#holds(encoded) && this.#meets(options, ageMs) && !rows.some((row) => this.#mayHaveExpired(row))) {
      const bookmark = bookmarkAt(this.#reached.incarnation, this.#reached.nextOffset);
      return { rows, local: true, bookmark, ...(ageMs === undefined ? {} : { ageMs }) };
    }
    const found = await this.#proving(() => lookUp(this.#transport, this.#target, keys, options));
    const age = found.ageMs === undefined ? {} : { ageMs: found.ageMs };
    return { rows: found.rows, local: false, bookmark: found.bookmark, ...age };
  }

  /** Stops following the table, and frees the rows. */
  close(): void {
    this.#close(invalid("the cache is closed"));
  }

  #close(reason: unknown): void {
    this.#closed.abort(reason);
    this.#end(reason);
  }

  /** Invalid requests go to the gateway too, so that they always get the same error. */
  #holds(encodedKeys: string[]): boolean {
    const isHeld = (key: string): boolean => key.startsWith(this.#prefix) && key.length <= MAX_ENCODED_KEY_LENGTH;
    return !this.#scanning && !this.#ended.signal.aborted && encodedKeys.length <= MAX_KEYS && encodedKeys.every(isHeld);
  }

  /** This machine's clock decides only who answers. Whether the row has expired is up to the cluster. */
  #mayHaveExpired(row: Row): boolean {
    const ttlMs = row.ttlMs ?? this.#defaultTtlMs;
    return typeof ttlMs === "number" && row.timestampMs + ttlMs <= Date.now();
  }

  #end(reason: unknown): void {
    this.#ended.abort(reason);
    this.#rows.clear();
    [this.#proof, this.#pending] = [undefined, []];
  }

  #meets({ maxStalenessMs: bound, bookmark, position, incarnation }: GetOptions, ageMs: number | undefined): boolean {
    const reached = this.#reached;
    // Only a node can compare positions.
    if (position !== undefined || (incarnation ?? reached.incarnation) !== reached.incarnation) {
      return false;
    }
    if (bookmark !== undefined) {
      const [, ofTable, nextOffset] = /^(\d+):(\d+)$/.exec(bookmark) ?? [];
      if (ofTable !== reached.incarnation || Number(nextOffset) > reached.nextOffset) {
        return false;
      }
    }
    const isWithin = (limit: Bound): boolean => limit === "any" || (limit > 0 && ageMs !== undefined && ageMs <= limit);
    return isWithin(this.#allowedBound) && (bound === undefined ? bookmark !== undefined : isWithin(bound));
  }

  async #follow(stream: AsyncIterable<Step>, synced: () => void): Promise<void> {
    // Changes wait here for the end of their write, so that no read sees a part of one.
    const waiting: Change[] = [];
    for await (const { change, reset = false, reached, lowestLevel } of stream) {
      this.#ended.signal.throwIfAborted();
      this.#scanning ||= reset;
      if (change !== undefined) {
        waiting.push(change);
      }
      if (this.#scanning || reached !== undefined) {
        waiting.splice(0).forEach((due) => { this.#apply(due); });
      }
      if (change?.type === "synced") {
        this.#scanning = false;
        this.#allowedBound = boundOf(lowestLevel ?? "eventual");
        synced();
      }
      if (reached !== undefined) {
        this.#reached = reached;
        this.#settle();
      }
    }
  }

  #apply(change: Change): void {
    if (change.type === "put") {
      this.#rows.set(encodeKey(change.row.key), change.row);
    } else if (change.type === "delete") {
      this.#rows.delete(encodeKey(change.key));
    }
  }

  async #refresh(everyMs: number, described: () => void): Promise<never> {
    const { signal } = this.#ended;
    const { table, partition } = this.#target;
    const path = logPath(table) + query({ max_staleness: "any", partition });
    const request = { method: "GET", path, repeatable: true, signal } as const;
    const describe = async (response: Response): Promise<LogState> => {
      const log = (await response.json()) as { table?: { default_ttl_ms?: number | null } | null };
      this.#defaultTtlMs = log.table?.default_ttl_ms ?? undefined;
      return logState(response.headers);
    };
    for (;;) {
      try {
        await this.#proving(() => call(this.#transport, request, describe));
        described();
      } catch (error) {
        // The age grows meanwhile. A replica that lags may not know the table; if it is deleted, the stream ends.
        if (!(error instanceof QuorateError && (error.problem.retryable || error.kind === "LOG_NOT_FOUND"))) {
          throw error;
        }
      }
      await sleep(everyMs, signal);
    }
  }

  /** Makes a read, and keeps what its answer proves. */
  async #proving<T extends LogState>(read: () => Promise<T>): Promise<T> {
    const elapsedMs = stopwatch();
    const state = await read();
    const { ageMs, endOffset, incarnation } = state;
    if (ageMs !== undefined && incarnation === this.#reached.incarnation && !this.#ended.signal.aborted) {
      this.#pending = [...this.#pending.slice(0, MAX_PENDING_PROOFS - 1), { endOffset, ageMs: () => ageMs + elapsedMs() }];
      this.#settle();
    }
    return state;
  }

  /** Takes the youngest proof whose end the stream has reached. */
  #settle(): void {
    const isReached = (proof: Proof): boolean => proof.endOffset <= this.#reached.nextOffset;
    for (const proof of this.#pending.filter(isReached)) {
      if (this.#proof === undefined || proof.ageMs() < this.#proof.ageMs()) {
        this.#proof = proof;
      }
    }
    this.#pending = this.#pending.filter((proof) => !isReached(proof));
  }
}
