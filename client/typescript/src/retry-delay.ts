import { checkFields } from "./checks.js";
import { invalid } from "./errors.js";

/** The longest delay and the longest lease that a cluster accepts. */
export const DAY_MS = 24 * 3_600_000;

const DEFAULT_FIRST_MS = 1000;
const DEFAULT_LONGEST_MS = 300_000;

/** A delay that doubles with each attempt of a record, with jitter. If both limits are equal, it is fixed. */
export interface RetryDelay {
  /** No delay is shorter. Default: 1 s. */
  firstMs?: number;
  /** No delay is longer. Default: 5 min. At most 24 hours. */
  longestMs?: number;
}

/** Refuses a delay that the cluster would refuse, at the call that was given it. */
export function checkDelay(name: string, ms: number): void {
  if (!Number.isFinite(ms) || ms < 0) {
    throw invalid(`${name} must be a number that is not negative, not ${ms}`);
  }
  if (ms > DAY_MS) {
    throw invalid(`${name} is ${ms}, which is over the limit of 24 hours; nothing was changed`);
  }
}

export function checkRetryDelay(delay: RetryDelay): void {
  checkFields("retryDelay", delay, ["firstMs", "longestMs"]);
  const { firstMs = DEFAULT_FIRST_MS, longestMs = DEFAULT_LONGEST_MS } = delay;
  checkDelay("retryDelay.firstMs", firstMs);
  checkDelay("retryDelay.longestMs", longestMs);
  if (firstMs > longestMs) {
    throw invalid(`the first retry delay, ${firstMs} ms, is longer than the longest, ${longestMs} ms`);
  }
  if (firstMs === 0 && longestMs > 0) {
    throw invalid("a retry delay can't grow from zero; begin with 1 ms");
  }
}

/** The delay after a record has failed `attempts` times. `jitter` is from 0 to 1, and adds up to half. */
export function delayAfter(delay: RetryDelay, attempts: number, jitter: number): number {
  const { firstMs = DEFAULT_FIRST_MS, longestMs = DEFAULT_LONGEST_MS } = delay;
  // The exponent is limited because zero times infinity is not a number.
  const doubled = firstMs * 2 ** Math.min(attempts - 1, 32);
  // Leaves space for the jitter, so that the longest delays differ too.
  const base = Math.max(Math.min(doubled, (longestMs * 2) / 3), firstMs);
  return Math.ceil(Math.min(base * (1 + jitter / 2), longestMs));
}
