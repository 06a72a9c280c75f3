import { ClaimSize } from "./claim-size.js";
import { cursorPath } from "./cursors.js";
import type { Delivery } from "./delivery.js";
import { isKind, QuorateError } from "./errors.js";
import { callJson, type Request, sleep, type Transport } from "./http.js";
import { ensureCursor } from "./topic-cursors.js";
import { countPartitions, type Route, route } from "./topics.js";
import type { Turns } from "./turns.js";
import type { Share, Worker } from "./worker.js";

/** A leader forgets a worker that has missed this many of its calls. */
const MISSED_CALLS = 5;

const LEAVE_TIMEOUT_MS = 1000;

/** What a partition needs from the worker of its topic. */
export interface Member {
  /** Identifies the worker to the leaders of the partitions. */
  id: string;
  topic: string;
  cursor: string;
  leaseMs: number;
  /** Its calls wait out outages until the worker stops. */
  transport: Transport;
  /** The time between two calls to a partition's leader. */
  intervalMs: () => number;
  open: (log: string, share: Share, stopping: AbortSignal) => Worker;
  /** Resolves with whether the program took the delivery before `revoked` aborted. */
  offer: (delivery: Delivery, revoked: AbortSignal) => Promise<boolean>;
  /** Ends the worker. */
  failed: (error: unknown) => void;
  turns: Turns | undefined;
}

/**
 * Looks after one partition of a topic. It keeps asking the partition's leader whether this worker should have it. That
 * is only advice: the claim on the cursor keeps other workers out.
 */
export class PartitionWorker {
  /** Set while this worker has the partition. */
  worker: Worker | undefined;

  readonly #member: Member;
  readonly #stopping = new AbortController();
  readonly #asking: Promise<void>;
  /** Set once the partition and its cursor exist. */
  #route: Route | undefined;
  /** Aborted when the partition is revoked. */
  #assignment: AbortController | undefined;
  #working: Promise<void> | undefined;
  #wasLost = false;

  constructor(member: Member, readonly partition: number) {
    this.#member = member;
    this.#asking = this.#keepAsking();
  }

  /** Delivers nothing more. The program can still finish its current record. */
  stop(): void {
    this.#stopping.abort();
    this.#assignment?.abort();
  }

  /** After {@link stop}: sends the last acknowledgements, and leaves the partition to the other workers. */
  async close(): Promise<void> {
    await Promise.all([this.worker?.close(), this.#asking, this.#working]);
    if (this.#route !== undefined) {
      // If this fails, the leader forgets the worker a few seconds later.
      await this.#ask(this.#route.log, true).catch(() => undefined);
    }
  }

  async #keepAsking(): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      await this.#follow().catch((error: unknown) => this.#recover(error)).catch((error: unknown) => {
        // Calls end with these errors only because the worker is stopping.
        if (error !== signal.reason && !(error instanceof QuorateError && error.problem.retryable)) {
          this.#member.failed(error);
        }
      });
      await sleep(this.#member.intervalMs(), signal).catch(() => undefined);
    }
  }

  /** Asks the leader once, and follows its advice. */
  async #follow(): Promise<void> {
    const { transport, topic, cursor, failed } = this.#member;
    const { signal } = this.#stopping;
    let found = this.#route;
    if (found === undefined) {
      found = await route(transport, topic, this.partition, signal);
      await ensureCursor(transport, found, cursor, "oldest", signal);
      this.#route = found;
      transport.outages?.finished(this);
    }
    if (!(await this.#ask(found.log, false))) {
      this.#assignment?.abort();
    } else if (this.worker === undefined && !signal.aborted) {
      this.#assignment = new AbortController();
      this.#working = this.#work(found, this.#assignment.signal)
        .catch((error: unknown) => this.#recover(error))
        .catch(failed)
        .finally(() => { this.worker = undefined; });
    }
  }

  /** Starts over if only the partition's log is gone, or is being restored. Throws all other errors. */
  async #recover(error: unknown): Promise<void> {
    const { transport, topic } = this.#member;
    const isGone = error instanceof QuorateError && ["LOG_NOT_FOUND", "LOG_RECREATED"].includes(error.kind);
    if (!isGone && !(this.#wasLost && isKind(error, "READ_ONLY"))) {
      throw error;
    }
    // This fails if the whole topic was deleted.
    await countPartitions(transport, topic);
    this.#wasLost = true;
    this.#route = undefined;
    this.#assignment?.abort();
    transport.outages?.retrying(this, error);
  }

  async #ask(log: string, leave: boolean): Promise<boolean> {
    const { id, transport, cursor, leaseMs, intervalMs } = this.#member;
    const signal = leave ? undefined : this.#stopping.signal;
    const request: Request = { method: "POST", path: `${cursorPath(log, cursor)}/assignments`, repeatable: true, signal };
    const body = { member: id, partition: this.partition, ttl_ms: Math.min(leaseMs, MISSED_CALLS * intervalMs()), leave };
    const limited = leave ? { ...transport, timeoutMs: LEAVE_TIMEOUT_MS } : transport;
    return (await callJson<{ assigned: boolean }>(limited, request, body)).assigned;
  }

  /** Delivers the partition's records, one delivery at a time, until it is revoked. Then hands it over. */
  async #work({ log, compacted }: Route, revoked: AbortSignal): Promise<void> {
    const size = new ClaimSize();
    const share = { partition: this.partition, compacted: compacted === true, size, turns: this.#member.turns };
    const worker = this.#member.open(log, share, this.#stopping.signal);
    this.worker = worker;
    const stop = (): void => { worker.stop(); };
    try {
      while (!revoked.aborted) {
        // Only the wait for records is interrupted. The program may finish a delivery that it has.
        revoked.addEventListener("abort", stop);
        const delivery = await worker.next();
        revoked.removeEventListener("abort", stop);
        if (delivery === undefined || !(await this.#member.offer(delivery, revoked))) {
          break;
        }
        const began = performance.now();
        await delivery.settled();
        size.worked(delivery.size, performance.now() - began);
      }
    } finally {
      await worker.close();
    }
  }
}
