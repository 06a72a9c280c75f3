/** How long a claim should keep a worker busy. */
const TARGET_MS = 500;

const MAX_SIZE = 1000;

/** The maximum factor by which a claim can exceed the previous one. */
const MAX_GROWTH = 8;

/** Adapts the size of claims on a shared cursor: small for slow jobs, so that they are spread, and large for fast ones. */
export class ClaimSize {
  /** The number of records to claim next. */
  size = 1;
  /** A smaller claim would take just as long, because the program has a fixed cost per delivery. */
  #floor = 1;
  #probing = true;
  /** The last claim that was doubled to find the floor. */
  #last: { records: number; ms: number } | undefined;

  /** A claim returned nothing. The next records may be slow, and other workers may be idle too. */
  idle(): void {
    this.size = this.#floor;
  }

  /** The program took `ms` for a claim of `records`. */
  worked(records: number, ms: number): void {
    const fit = Math.max(1, Math.min(Math.floor((records * TARGET_MS) / ms), MAX_GROWTH * records));
    const last = this.#last;
    if (this.#probing && records === this.size && ms > TARGET_MS / 2) {
      if (last === undefined || (records > last.records && ms < 1.5 * last.ms)) {
        this.#floor = records;
        this.#last = { records, ms };
        this.size = Math.min(2 * records, MAX_SIZE);
        return;
      }
      this.#probing = false;
    } else if (last !== undefined && ms > 4 * last.ms) {
      this.#floor = 1;
    }
    this.size = Math.min(Math.max(fit, this.#floor), MAX_SIZE);
  }
}
