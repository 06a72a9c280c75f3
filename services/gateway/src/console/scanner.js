// Finds records in several partitions, newest first. The cluster has no index of keys or values, so this reads the
// records, and stops at a limit. It can continue from there.

import { getMeasured, logPath, ONE_LOG, PARALLEL_REQUESTS } from './gateway.js';

/** One run ends at the first of these limits. */
const RUN = { records: 100_000, characters: 64 << 20, requests: 1000 };
/** A request covers this many offsets at first, and returns at most `records`. It grows while its answers are small. */
const WINDOW = { first: 25, records: 1000, smallCharacters: 1 << 20 };

/** Reads one partition from its end to its start, a window of offsets at a time. */
class BackwardReader {
  /** The matches that have not been taken, newest first. */
  matches = [];
  /** Why some of its records were left out. */
  problem = null;
  #partition;
  #log;
  #query;
  /** The offsets that are left. */
  #from;
  #to;
  /** None of them has a later time. */
  #newestUnreadMs;
  #window = WINDOW.first;

  constructor({ partition, log }, query) {
    this.#partition = partition;
    this.#log = log;
    this.#query = query;
    // Below its start, a table has the records that compaction has kept.
    this.#from = log.table ? 0 : log.start_offset;
    this.#to = log.next_offset;
    this.#newestUnreadMs = log.last_timestamp_ms;
  }

  get partition() {
    return this.#partition;
  }

  get isFinished() {
    return !this.matches.length && (this.#to <= this.#from || this.#newestUnreadMs < this.#query.sinceMs);
  }

  /** No match that is still to come has a later time. */
  get nextMs() {
    return this.matches[0]?.timestamp_ms ?? this.#newestUnreadMs;
  }

  /** Sends one request, and adds its cost to `spent`. If it throws, the reader can try again. */
  async read(spent, signal) {
    try {
      if (this.#newestUnreadMs > this.#query.untilMs) await this.#skipLaterRecords(spent, signal);
      else await this.#readWindow(spent, signal);
    } catch (error) {
      // These errors are not the partition's.
      if (signal.aborted || !error.status || error.status === 401) throw error;
      if (error.kind === 'TRIMMED' && error.startOffset > this.#from) this.#from = error.startOffset;
      else this.#giveUp(error.kind === 'LOG_NOT_FOUND' ? 'its log has been deleted' : error.message);
    }
  }

  async #get(parameters, spent, signal) {
    spent.requests++;
    const all = { ...parameters, ...ONE_LOG, compacted: this.#log.table && true, max_staleness: 0 };
    const answer = await getMeasured(logPath(this.#log.name, '/records'), all, signal, { 'Quorate-Incarnation': this.#log.incarnation });
    spent.characters += answer.characters;
    return answer;
  }

  async #skipLaterRecords(spent, signal) {
    const { body: [later] } = await this.#get({ since: this.#query.untilMs + 1, limit: 1 }, spent, signal);
    this.#to = Math.min(this.#to, later?.offset ?? Infinity);
    this.#newestUnreadMs = this.#query.untilMs;
  }

  async #readWindow(spent, signal) {
    const from = Math.max(this.#to - this.#window, this.#from);
    const offsets = this.#to - from;
    const { body: page, characters } = await this.#get({ from, limit: Math.min(offsets, WINDOW.records) }, spent, signal);
    if (page.length && page.at(-1).offset < this.#to - 1) {
      // The answer lacks the newest records of the window. A window of one offset always fits.
      const hasGaps = page.at(-1).offset - from >= page.length;
      this.#window = hasGaps ? Math.ceil(offsets / 2) : page.length;
      return;
    }
    const records = page.filter(record => record.offset < this.#to).reverse();
    const isSmall = records.length * 2 <= WINDOW.records && characters * records.length <= WINDOW.smallCharacters * page.length;
    if (isSmall) this.#window *= 2;
    this.#to = from;
    this.#newestUnreadMs = Math.min(this.#newestUnreadMs, records.at(-1)?.timestamp_ms ?? Infinity);
    const { sinceMs, untilMs, test } = this.#query;
    const inPeriod = records.filter(record => record.timestamp_ms >= sinceMs && record.timestamp_ms <= untilMs);
    spent.records += inPeriod.length;
    const placed = record => ({ ...record, partition: this.#partition, log: this.#log.name, compacted: record.offset < this.#log.start_offset });
    this.matches = inPeriod.filter(test).map(placed);
  }

  #giveUp(problem) {
    this.problem = problem;
    this.#to = this.#from;
  }
}

export class Scanner {
  /** What all runs have cost. */
  spent = { records: 0, characters: 0, requests: 0 };
  #readers;
  #missing;

  /**
   * `partitions` are as in a topic's description. The query's `test` selects among the records that were appended from
   * `sinceMs` to `untilMs`.
   */
  constructor(partitions, { test, sinceMs, untilMs }) {
    const query = { test, sinceMs: sinceMs ?? 0, untilMs: untilMs ?? Infinity };
    this.#readers = partitions.filter(({ log }) => log).map(partition => new BackwardReader(partition, query));
    this.#missing = partitions.filter(({ log }) => !log).map(({ partition, error }) => ({ partition, problem: error }));
  }

  /** The partitions that are not covered completely, each with its `problem`. */
  get unread() {
    return [...this.#missing, ...this.#readers.filter(reader => reader.problem)].sort((a, b) => a.partition - b.partition);
  }

  /** All matches after this time have been found. Null if there are no others. */
  get reachedMs() {
    return this.#newestFirst()[0]?.nextMs ?? null;
  }

  /** Of two readers at the same time, one that has a match comes first. */
  #newestFirst() {
    const left = this.#readers.filter(reader => !reader.isFinished);
    return left.sort((a, b) => b.nextMs - a.nextMs || Math.sign(b.matches.length) - Math.sign(a.matches.length));
  }

  /** Yields the next `wanted` matches, unless it reaches a limit first. It yields an array, often empty, after each step. */
  async *run(wanted, signal) {
    const before = { ...this.spent };
    const isWithinLimits = () => Object.entries(RUN).every(([cost, limit]) => this.spent[cost] - before[cost] < limit);
    for (let left = wanted; left > 0;) {
      const readers = this.#newestFirst();
      if (!readers.length) return;
      if (readers[0].matches.length) {
        left--;
        yield [readers[0].matches.shift()];
        continue;
      }
      if (!isWithinLimits()) return;
      const next = readers.slice(0, PARALLEL_REQUESTS).filter(reader => !reader.matches.length);
      // No read may be left running, or the next run would repeat it.
      const results = await Promise.allSettled(next.map(reader => reader.read(this.spent, signal)));
      const failed = results.find(({ status }) => status === 'rejected');
      if (failed) throw failed.reason;
      yield [];
    }
  }
}
