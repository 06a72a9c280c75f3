import { serverEvents } from "./events.js";
import { logPath, type Transport } from "./http.js";
import { readParameters } from "./read.js";
import type { Content, WireRecord } from "./records.js";
import { decodeRow, encodeKey, type GetOptions, keyQuery, readHeaders, type Row, type Target } from "./rows.js";

/** What happens in a table. */
export type Change =
  /** The key has this row. */
  | { type: "put"; row: Row }
  /** The key has no row any more. A deletion that another scan has found has no offset. */
  | { type: "delete"; key: Content; offset?: number }
  /** A scan is complete: the changes so far result in the table as of this bookmark. */
  | { type: "synced"; bookmark: string };

/** Which rows to follow. By default, scans and changes meet the log's read level. */
export interface FollowOptions extends GetOptions {
  prefix?: Content;
}

/** What an event of the stream means. */
export interface Step {
  change?: Change;
  /** A scan begins. */
  reset?: boolean;
  /** The changes so far result in the table as of this offset, which is not within a write. */
  reached?: { incarnation: string; nextOffset: number };
  /** At the end of a scan: the lowest read level that the cluster's operator allows, such as `bounded:500ms`. */
  lowestLevel?: string | undefined;
}

/** Follows a table. It remembers the offset of each key, so that a later scan yields only the differences. */
export async function* steps(
  transport: Transport,
  { table, partition }: Target,
  options: FollowOptions,
  stateIntervalMs?: number,
): AsyncGenerator<Step, void, void> {
  const interval = stateIntervalMs === undefined ? undefined : `${stateIntervalMs}ms`;
  const parameters = keyQuery({ prefix: options.prefix }, { ...readParameters(options), partition, state_interval: interval });
  const stream = { path: `${logPath(table)}/changes${parameters}`, headers: readHeaders(options), signal: options.signal };
  const known = new Map<string, { key: Content; offset: number }>();
  /** During a scan: the keys that it has not sent yet. */
  let unseen: typeof known | undefined;
  for await (const { name, id, data, resumedAfter } of serverEvents(transport, stream)) {
    if (name === "reset") {
      unseen = new Map(known);
      yield { reset: true };
    } else if (name === "synced") {
      for (const [encoded, { key }] of unseen ?? []) {
        known.delete(encoded);
        yield { change: { type: "delete", key } };
      }
      unseen = undefined;
      const synced = JSON.parse(data) as { bookmark: string; lowest_level?: string };
      yield { change: { type: "synced", bookmark: synced.bookmark }, lowestLevel: synced.lowest_level, ...place(id) };
    } else if (name === "state") {
      const state = JSON.parse(data) as { next_offset: number; end_offset: number };
      // The last connection may have broken within a write, so where it ended counts only if the log ends there too.
      if (id !== resumedAfter || state.next_offset >= state.end_offset) {
        yield place(id);
      }
    } else if (name === "message") {
      const row = decodeRow(JSON.parse(data) as WireRecord);
      const { key, offset } = row;
      const encoded = encodeKey(key);
      unseen?.delete(encoded);
      if (row.deleted) {
        known.delete(encoded);
        yield { change: { type: "delete", key, offset } };
      } else if (known.get(encoded)?.offset !== offset) {
        known.set(encoded, { key, offset });
        yield { change: { type: "put", row } };
      }
    }
  }
}

/** The place that the id of an event names. */
function place(id: string | undefined): Step {
  const [, nextOffset, incarnation] = /^(\d+)@(\d+)$/.exec(id ?? "") ?? [];
  return incarnation === undefined ? {} : { reached: { incarnation, nextOffset: Number(nextOffset) } };
}

export async function* follow(transport: Transport, target: Target, options: FollowOptions): AsyncGenerator<Change, void, void> {
  for await (const { change } of steps(transport, target, options)) {
    if (change !== undefined) {
      yield change;
    }
  }
}
