import { type Appended, bookmarkAt, randomId, sendRecords } from "./append.js";
import { failure, QuorateError } from "./errors.js";
import type { Transport } from "./http.js";
import { encodeAll, type NewRecord } from "./records.js";

/** Waiting appends are joined up to these limits. A larger one is sent alone. */
const JOINED = { records: 10_000, characters: 1 << 20 };

/** A log forgets a producer a day after its last append. Long before that, the writer takes a new id. */
const MAX_IDLE_MS = 12 * 3_600_000;

/** Appends to one log with the same settings, in order and exactly once. */
export interface Producer {
  /** Returns when the records are durable. Calls keep their order, and those that wait are sent together. */
  append(records: NewRecord | readonly NewRecord[]): Promise<Appended>;
}

/** A call that waits for its records to be appended. */
interface Waiting {
  records: string[];
  characters: number;
  calledAt: number;
  /** Joined with others, it was refused: only one of them may be to blame. */
  alone: boolean;
  resolve: (appended: Appended) => void;
  reject: (error: unknown) => void;
}

/**
 * The appends of one client to one log, one request after the other. Each has the next number of a producer,
 * by which the log recognises a retry. So a request whose answer is lost can be sent again.
 */
export class Writer implements Producer {
  readonly #queue: Waiting[] = [];
  #producer = randomId();
  #sequence = 0;
  #lastUsed = Date.now();
  /** When the queue last started to run, or a request last succeeded. */
  #progressAt = 0;
  #running = false;

  constructor(
    readonly transport: Transport,
    readonly path: string,
    readonly conditions: Record<string, string> = {},
  ) {}

  async append(given: NewRecord | readonly NewRecord[]): Promise<Appended> {
    return this.appendEncoded(encodeAll(given));
  }

  appendEncoded(records: string[]): Promise<Appended> {
    const characters = records.reduce((sum, record) => sum + record.length + 1, 0);
    return new Promise((resolve, reject) => {
      this.#queue.push({ records, characters, calledAt: Date.now(), alone: false, resolve, reject });
      if (!this.#running) {
        this.#running = true;
        void this.#run();
      }
    });
  }

  async #run(): Promise<void> {
    // So that calls made in the same turn are batched.
    await Promise.resolve();
    this.#progressAt = Date.now();
    while (this.#queue.length > 0) {
      const joined = this.#take();
      if (joined.length === 0) {
        continue;
      }
      // The request lasts as long as its newest call may. Older calls time out on their own.
      const deadline = Math.max(...joined.map((waiting) => this.#deadline(waiting)));
      const timers = joined
        .filter((waiting) => this.#deadline(waiting) < Math.min(deadline, Date.now() + MAX_IDLE_MS))
        .map((waiting) => setTimeout(() => { waiting.reject(timedOut("UNKNOWN")); }, this.#deadline(waiting) - Date.now()));
      try {
        const appended = await this.#send(joined.flatMap((waiting) => waiting.records), deadline);
        this.#progressAt = Date.now();
        let next = appended.firstOffset;
        for (const { records, resolve } of joined) {
          const firstOffset = next;
          next += records.length;
          resolve({ ...appended, firstOffset, nextOffset: next, bookmark: bookmarkAt(appended.incarnation, next) });
        }
      } catch (error) {
        if (joined.length > 1 && error instanceof QuorateError && error.kind === "INVALID" && error.effect === "NONE") {
          this.#queue.unshift(...joined.map((waiting) => ({ ...waiting, alone: true })));
          continue;
        }
        joined.forEach(({ reject }) => { reject(error); });
      } finally {
        timers.forEach((timer) => { clearTimeout(timer); });
      }
    }
    this.#running = false;
  }

  /** The time in the queue counts toward the timeout only while no request succeeds. */
  #deadline(waiting: Waiting): number {
    return Math.max(waiting.calledAt, this.#progressAt) + this.transport.timeoutMs;
  }

  /** The next calls whose records fit into one request. */
  #take(): Waiting[] {
    const live = this.#queue.findIndex((waiting) => this.#deadline(waiting) >= Date.now());
    for (const { reject } of this.#queue.splice(0, live < 0 ? this.#queue.length : live)) {
      reject(timedOut("NONE"));
    }
    let [records, characters, count] = [0, 0, 0];
    for (const waiting of this.#queue) {
      records += waiting.records.length;
      characters += waiting.characters;
      const full = records > JOINED.records || characters > JOINED.characters;
      if (count > 0 && (full || waiting.alone || this.#queue[0]?.alone === true)) {
        break;
      }
      count++;
    }
    return this.#queue.splice(0, count);
  }

  async #send(records: string[], deadline: number): Promise<Appended> {
    if (Date.now() - this.#lastUsed > MAX_IDLE_MS) {
      this.#renew();
    }
    for (;;) {
      const producer = { "Quorate-Producer": this.#producer, "Quorate-Sequence": String(this.#sequence) };
      const transport = { ...this.transport, timeoutMs: deadline - Date.now() };
      try {
        const appended = await sendRecords(transport, this.path, { ...this.conditions, ...producer }, records);
        this.#sequence++;
        this.#lastUsed = Date.now();
        return appended;
      } catch (error) {
        const used = this.#sequence > 0;
        // After a refusal without effect, the number is still free. Otherwise that is unknown, and the next
        // records must not be mistaken for a retry of these.
        if (!(error instanceof QuorateError) || error.effect !== "NONE") {
          this.#renew();
        }
        // The log has forgotten this writer, or is a new one of the same name. The records were sent only once,
        // and that had no effect.
        const forgotten = error instanceof QuorateError && error.kind === "PRODUCER_UNKNOWN";
        if (!(forgotten && used && error.problem.attempts === 1)) {
          throw error;
        }
      }
    }
  }

  #renew(): void {
    this.#producer = randomId();
    this.#sequence = 0;
    this.#lastUsed = Date.now();
  }
}

function timedOut(effect: "NONE" | "UNKNOWN"): QuorateError {
  return failure("DEADLINE", effect, "the append timed out after waiting for earlier appends to the same log");
}
