import type { QuorateError } from "./errors.js";

/** Makes the calls of a worker retry without a time limit, and reports when an outage begins and ends. */
export class Outages {
  /** Whether calls retry without a time limit. False while the worker opens and once it stops. */
  unlimited = false;
  /** The calls that are being retried. An outage lasts until none is left. */
  readonly #failing = new Set<object>();
  readonly #report: ((error: QuorateError | undefined) => void) | undefined;

  constructor(report: ((error: QuorateError | undefined) => void) | undefined) {
    this.#report = report;
  }

  /** An attempt of this call failed, and it will be retried. */
  retrying(call: object, error: QuorateError): void {
    if (this.unlimited) {
      const begins = this.#failing.size === 0;
      this.#failing.add(call);
      if (begins) {
        this.#report?.(error);
      }
    }
  }

  /** This call has returned or thrown. */
  finished(call: object): void {
    if (this.#failing.delete(call) && this.#failing.size === 0 && this.unlimited) {
      this.#report?.(undefined);
    }
  }
}
