/** How long a claim may keep the other partitions waiting. Its group may be down. */
const CLAIM_MS = 2000;

/** The right to claim. */
export interface Turn {
  /** Replaces the time limit. */
  endAfter: (ms: number) => void;
}

/**
 * Lets the partitions of one worker claim in turn. A crash counts as an attempt in every partition that the worker has
 * claimed, so it claims no further one while a record has its last attempt. Otherwise a record that always crashes it
 * would make dead letters of records that were never tried.
 */
export class Turns {
  #last: Promise<void> = Promise.resolve();

  take(): Promise<Turn> {
    return new Promise((begin) => {
      this.#last = this.#last.then(() => new Promise((end) => {
        let expiry = setTimeout(end, CLAIM_MS);
        const endAfter = (ms: number): void => {
          clearTimeout(expiry);
          expiry = setTimeout(end, ms);
        };
        begin({ endAfter });
      }));
    });
  }
}
