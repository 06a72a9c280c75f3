import type { Transport } from "./http.js";

/** Tells a program, once for each log, that an answer lacks records which it may expect. */
export class Warnings {
  readonly #given = new Set<string>();

  /** Returns a transport for the calls about one table. */
  watch(transport: Transport, log: string): Transport {
    const name = JSON.stringify(log);
    const onAnswer = (headers: Headers): void => {
      const unanswered = headers.get("Quorate-Unanswered-Partitions");
      if (unanswered !== null) {
        const what = `${unanswered} of the partitions of ${name} could not be searched, and may have other rows of a key`;
        this.#warn(`unanswered ${log}`, `${what}; topic(${name}) shows their state`);
      }
    };
    return { ...transport, onAnswer };
  }

  /** Like {@link watch}, for a plain worker. Unless it names its `partition`, it may be meant for the whole topic. */
  watchWorker(transport: Transport, log: string, partition: number | undefined): Transport {
    const onAnswer = (headers: Headers): void => {
      const partitions = headers.get("Quorate-Partitions");
      if (partitions !== null && partition === undefined) {
        const what = `${JSON.stringify(log)} is a topic with ${partitions} partitions, and this worker covers only partition 0`;
        this.#warn(`partitions ${log}`, `${what}; use consumeTopic, or name the partition`);
      }
      if (headers.has("Quorate-Skips-Compacted")) {
        const what = `this worker leaves out the records of the topic ${JSON.stringify(log)} that compaction has kept`;
        this.#warn(`compacted ${log}`, `${what}; use consumeTopic`);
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
