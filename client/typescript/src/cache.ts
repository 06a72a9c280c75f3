import { bookmarkAt } from "./append.js";
import { checkFields } from "./checks.js";
import { invalid, QuorateError } from "./errors.js";
import { type Step, steps } from "./follow.js";
import { call, logPath, sleep, type Transport } from "./http.js";
import { type LogState, logState } from "./read.js";
import type { Content } from "./records.js";
import { encodeKey, GET_OPTIONS, type GetOptions, lookUp, type Row } from "./rows.js";

/** Settings of a cache. */
export interface CacheOptions {
  /** Keep only the keys that begin like this. The gateway answers for the others. */
  prefix?: Content;
  /** How often the cache proves its age: from 100 to 5000. Default: 1000. Use less than half of your staleness bound. */
  refreshMs?: number;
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
  readonly #table: string;
  readonly #prefix: string;
  readonly #rows = new Map<string, Row>();
  /** Its reason is what later calls throw. */
  readonly #ended = new AbortController();
  #reached = { incarnation: "", nextOffset: 0 };
  /** During a scan, the rows are a mixture of two states. */
  #scanning = true;
  #proof: Proof | undefined;
  #pending: Proof[] = [];

  private constructor(transport: Transport, table: string, prefix: Content) {
    this.#transport = transport;
    this.#table = table;
    this.#prefix = encodeKey(prefix);
  }

  /** Use {@link Table.cached}. */
  static async open(transport: Transport, table: string, options: CacheOptions): Promise<Cache> {
    checkFields("the options of cached", options, ["prefix", "refreshMs", "signal"]);
    const { prefix = "", refreshMs = 1000, signal } = options;
    signal?.throwIfAborted();
    const cache = new Cache(transport, table, prefix);
    const ended = cache.#ended.signal;
    const end = (reason: unknown): void => { cache.#end(reason); };
    signal?.addEventListener("abort", () => { end(signal.reason); }, { signal: ended });
    await new Promise<void>((synced, failed) => {
      ended.addEventListener("abort", () => { failed(ended.reason as Error); });
      cache.#follow(steps(transport, table, { prefix, signal: ended }, refreshMs), synced).catch(end);
    });
    cache.#refresh(refreshMs).catch(end);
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
   * Returns the row of a key. It answers locally if `maxStalenessMs`, `bookmark` or both are given and provably met.
   * Otherwise it asks the gateway. Once the cache has ended, for example because the table was deleted, it throws why.
   */
  async get(key: Content, options: GetOptions = {}): Promise<Cached> {
    checkFields("the options of get", options, GET_OPTIONS);
    this.#ended.signal.throwIfAborted();
    options.signal?.throwIfAborted();
    const encoded = encodeKey(key);
    const { ageMs } = this;
    if (!this.#scanning && encoded.startsWith(this.#prefix) && this.#meets(options, ageMs)) {
      const bookmark = bookmarkAt(this.#reached.incarnation, this.#reached.nextOffset);
      return { row: this.#rows.get(encoded), local: true, bookmark, ...(ageMs === undefined ? {} : { ageMs }) };
    }
    const found = await this.#proving(() => lookUp(this.#transport, this.#table, [key], options));
    const age = found.ageMs === undefined ? {} : { ageMs: found.ageMs };
    return { row: found.rows[0], local: false, bookmark: found.bookmark, ...age };
  }

  /** Stops following the table, and frees the rows. */
  close(): void {
    this.#end(invalid("the cache is closed"));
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
    if (bound === undefined) {
      return bookmark !== undefined;
    }
    return bound === "any" || (bound > 0 && ageMs !== undefined && ageMs <= bound);
  }

  async #follow(stream: AsyncIterable<Step>, synced: () => void): Promise<void> {
    for await (const { change, reached } of stream) {
      this.#ended.signal.throwIfAborted();
      if (change?.type === "put") {
        this.#rows.set(encodeKey(change.row.key), change.row);
      } else if (change?.type === "delete") {
        this.#rows.delete(encodeKey(change.key));
      } else if (change?.type === "synced") {
        synced();
      }
      this.#scanning = reached === undefined;
      this.#reached = reached ?? this.#reached;
      this.#settle();
    }
  }

  async #refresh(everyMs: number): Promise<never> {
    const { signal } = this.#ended;
    const request = { method: "GET", path: `${logPath(this.#table)}?max_staleness=any`, repeatable: true, signal } as const;
    const describe = async (response: Response): Promise<LogState> => {
      await response.arrayBuffer();
      return logState(response.headers);
    };
    for (;;) {
      try {
        await this.#proving(() => call(this.#transport, request, describe));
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
