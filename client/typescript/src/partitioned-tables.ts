import { randomId } from "./append.js";
import { isKind } from "./errors.js";

/** A part of an atomic append. With `topic`, it means all partitions of a table. */
interface Addressed {
  log: string;
  topic: boolean | undefined;
}

/**
 * Learns which tables have several partitions, and lets the gateway search those. A write to another table goes straight
 * to its log.
 */
export class PartitionedTables {
  readonly #known = new Set<string>();

  /**
   * `send` gets the parts, and an idempotency key to use if the caller has none. The gateway finds partitions only for
   * a write with such a key, because a producer's sequence belongs to one log.
   */
  async write<Part extends Addressed, T>(parts: Part[], send: (parts: Part[], idempotencyKey?: string) => Promise<T>): Promise<T> {
    const tables = parts.filter(({ topic }) => topic === true).map(({ log }) => log);
    if (tables.some((table) => this.#known.has(table))) {
      return send(parts, randomId());
    }
    try {
      return await send(parts);
    } catch (error) {
      const isPartitioned = isKind(error, "INVALID") && error.effect === "NONE" && error.problem.reason === "PARTITIONED";
      if (!isPartitioned || tables.length === 0) {
        throw error;
      }
      // The error does not say which of several tables it is.
      if (tables.length === 1) {
        tables.forEach((table) => this.#known.add(table));
      }
      return send(parts, randomId());
    }
  }
}
