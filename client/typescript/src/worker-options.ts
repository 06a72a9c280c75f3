import { checkFields } from "./checks.js";
import type { DeadLetter, DeadLetterPolicy, Missed } from "./claims.js";
import type { Place } from "./cursors.js";
import { invalid, type QuorateError } from "./errors.js";

/** Settings of a worker. */
export interface WorkerOptions {
  /** Share the records with other workers. By default, one worker at a time gets all of them in order. */
  shared?: boolean;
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

const CALLBACKS = ["onDeadLetter", "onOutage", "onLost", "onMissed"] as const;

export function checkOptions(options: WorkerOptions): void {
  const known = ["shared", "start", "worker", "leaseMs", "maxRecords", "deadLetter", ...CALLBACKS, "signal"] as const;
  checkFields("the options of consume", options, known);
  if (options.deadLetter !== undefined) {
    checkFields("deadLetter", options.deadLetter, ["log", "attempts"]);
  }
  if (!["boolean", "undefined"].includes(typeof options.shared)) {
    throw invalid(`shared must be a boolean, not ${typeof options.shared}`);
  }
  for (const name of ["leaseMs", "maxRecords"] as const) {
    const value = options[name];
    if (value !== undefined && !(Number.isInteger(value) && value > 0)) {
      throw invalid(`${name} must be a positive integer, not ${value}`);
    }
  }
}
