import { checkFields } from "./checks.js";
import type { DeadLetter, DeadLetterPolicy, DeliveredRecord, Missed } from "./claims.js";
import type { Place } from "./cursors.js";
import { invalid, type QuorateError } from "./errors.js";
import { checkRetryDelay, type RetryDelay } from "./retry-delay.js";

/** Settings of a worker. */
export interface WorkerOptions {
  /** Share the records with other workers. By default, one worker at a time gets all of them in order. */
  shared?: boolean;
  /** Use this partition of the topic. */
  partition?: number;
  /** Where a new cursor starts. Default: `"oldest"`. */
  start?: Place;
  /** The worker's name in the cursor's description. At most 64 bytes. */
  worker?: string;
  /** How long the worker can be silent before others take over. Default: 30 s. */
  leaseMs?: number;
  /**
   * The maximum number of records in a delivery. By default, claims on a shared cursor adapt to how long records take.
   */
  maxRecords?: number;
  deadLetter?: DeadLetterPolicy;
  /**
   * Makes failed records back off, unless `fail` is given a delay. `{}` grows from 1 s to 5 min. Without this option,
   * `fail` gives a record back at once, and one that has exceeded its time limit backs off as with `{}`.
   */
  retryDelay?: RetryDelay;
  /**
   * Limits the time from when the program gets a record until it acknowledges it or gives it back. After that, the
   * attempt has failed, and an ordered cursor's claim is lost. `delivery.signal(record)` stops the job. Default: no limit.
   */
  jobTimeoutMs?: number;
  /** Called for each record that exceeds `jobTimeoutMs`. */
  onJobTimeout?: (record: DeliveredRecord) => void;
  /**
   * Called when a shared cursor has reached one of its limits, and hands out no new records. The worker continues with
   * retries, and with new records once the cursor has space.
   */
  onFull?: () => void;
  /** Called for each record that this worker moves. */
  onDeadLetter?: (moved: DeadLetter) => void;
  /** Called with the first error of an outage, and with `undefined` at its end. */
  onOutage?: (error: QuorateError | undefined) => void;
  /** Called when a claim is lost. Its unacknowledged records are delivered again. */
  onLost?: (error: QuorateError) => void;
  /** Called with records that were trimmed before they were acknowledged. */
  onMissed?: (missed: Missed) => void;
  /** Stops the worker before the next record. Loops end without an error, and the current record can be finished. */
  signal?: AbortSignal;
}

const CALLBACKS = ["onJobTimeout", "onFull", "onDeadLetter", "onOutage", "onLost", "onMissed"] as const;

export function checkOptions(options: WorkerOptions): void {
  const known = ["shared", "partition", "start", "worker", "leaseMs", "maxRecords", "deadLetter", "retryDelay", "jobTimeoutMs"] as const;
  checkFields("the options of consume", options, [...known, ...CALLBACKS, "signal"]);
  if (options.retryDelay !== undefined) {
    checkRetryDelay(options.retryDelay);
  }
  if (options.deadLetter !== undefined) {
    checkFields("deadLetter", options.deadLetter, ["log", "attempts"]);
  }
  if (!["boolean", "undefined"].includes(typeof options.shared)) {
    throw invalid(`shared must be a boolean, not ${typeof options.shared}`);
  }
  for (const name of ["leaseMs", "maxRecords", "jobTimeoutMs"] as const) {
    const value = options[name];
    if (value !== undefined && !(Number.isInteger(value) && value > 0)) {
      throw invalid(`${name} must be a positive integer, not ${value}`);
    }
  }
}
