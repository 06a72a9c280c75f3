import type { Missed } from "./claims.js";

/** How many reports are remembered. An older one may be passed on twice. */
const REMEMBERED = 64;

/** Reports each missed record once, although claims repeat a report until something is acknowledged. */
export class MissedRecords {
  #reported: Missed[] = [];

  constructor(readonly report: (missed: Missed) => void) {}

  /** Takes what a claim reports. */
  claimed(all: Missed | null): void {
    const reported = this.#reported;
    this.#reported = all === null ? [] : [all];
    if (all === null) {
      return;
    }
    const fresh = { ...all };
    for (const old of reported) {
      const within = all.fromOffset <= old.fromOffset && old.toOffset <= all.toOffset;
      // Otherwise the old records may be in a hole of the new report.
      if (within && (isContiguous(all) || old.fromOffset === all.fromOffset)) {
        fresh.records -= old.records;
        if (old.fromOffset === fresh.fromOffset && isContiguous(old)) {
          fresh.fromOffset = old.toOffset;
        }
      }
    }
    if (fresh.records > 0) {
      this.report(fresh);
    }
  }

  /** Takes records of an ordered cursor that were trimmed after they were claimed. */
  skipped(fromOffset: number, toOffset: number): void {
    const missed = { fromOffset, toOffset, records: toOffset - fromOffset };
    this.#reported = [...this.#reported, missed].slice(-REMEMBERED);
    this.report(missed);
  }
}

function isContiguous({ fromOffset, toOffset, records }: Missed): boolean {
  return records === toOffset - fromOffset;
}
