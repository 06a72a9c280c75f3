import type { Transport } from "./http.js";

/** Tells a program, once for each log, that an answer lacks records which it may expect. */
export class Warnings {
  readonly #given = new Set<string>();

  /**
   * Returns a transport for the calls about one log. `instead` is the call that covers the whole topic. A call that
   * names its `partition` means only that one.
   */
  watch(transport: Transport, log: string, instead: string, partition?: number): Transport {
    const name = JSON.stringify(log);
    const onAnswer = (headers: Headers): void => {
      const partitions = headers.get("Quorate-Partitions");
      const unanswered = headers.get("Quorate-Unanswered-Partitions");
      if (partitions !== null && partition === undefined) {
        const what = `${name} is a topic with ${partitions} partitions, and this call covers only partition 0`;
        this.#warn(`partitions ${log}`, `${what}; use ${instead}, or name the partition`);
      }
      if (headers.has("Quorate-Skips-Compacted")) {
        const what = `this call leaves out the records of the topic ${name} that compaction has kept`;
        this.#warn(`compacted ${log}`, `${what}; use ${instead}`);
      }
      if (unanswered !== null) {
        const what = `${unanswered} of the partitions of ${name} could not be searched, and may have other rows of a key`;
        this.#warn(`unanswered ${log}`, `${what}; topic(${name}) shows their state`);
      }
    };
    return { ...transport, onAnswer };
  }

  #warn(subject: string, message: string): void {
    if (!this.#given.has(subject)) {
      this.#given.add(subject);
      console.warn(`quorate: ${message}`);
    }
  }
}
