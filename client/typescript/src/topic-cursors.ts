/** What the workers of a topic do before they claim records. */
import { appendPath, conditionHeaders, randomId, sendRecords } from "./append.js";
import { acknowledge, claim } from "./claims.js";
import { describeCursor } from "./cursors.js";
import { invalid, isKind, QuorateError } from "./errors.js";
import type { Transport } from "./http.js";
import { encodeAll } from "./records.js";
import { type Route, route } from "./topics.js";

/** Calls in flight while the cursors of a new group are created. */
const CONCURRENCY = 32;

/** The claim that creates a cursor is released at once. If its worker dies first, others wait this long. */
const CREATION_LEASE_MS = 1000;

async function hasCursor(transport: Transport, log: string, cursor: string, signal?: AbortSignal): Promise<boolean> {
  try {
    if ((await describeCursor(transport, log, cursor, { partition: 0 }, signal)).mode === "shared") {
      throw invalid(`cursor "${cursor}" of log "${log}" is shared, so it keeps no order; use another name`);
    }
    return true;
  } catch (error) {
    if (isKind(error, "CURSOR_NOT_FOUND")) {
      return false;
    }
    throw error;
  }
}

/** Creates a partition's cursor if it is missing. A claim does that, because it needs only the permission to read. */
export async function ensureCursor(
  transport: Transport,
  { log, compacted }: Route,
  cursor: string,
  start: "oldest" | "end",
  signal?: AbortSignal,
): Promise<void> {
  if (await hasCursor(transport, log, cursor, signal)) {
    return;
  }
  const options = { create: { start }, compacted: compacted === true, maxRecords: 1, leaseMs: CREATION_LEASE_MS };
  const claimed = await claim(transport, log, cursor, options);
  if (claimed.claim !== null) {
    const release = { claim: claimed.claim, incarnation: claimed.incarnation, release: true, untriedFrom: 0 };
    await acknowledge(transport, log, cursor, release).catch((error: unknown) => {
      if (!isKind(error, "CLAIM_LOST")) {
        throw error;
      }
    });
  }
}

/** Creates the cursors of a new group at the end. That of partition 0 comes last, and shows that the group has started. */
export async function startAtEnd(transport: Transport, topic: string, cursor: string, partitions: number): Promise<void> {
  if (await hasCursor(transport, topic, cursor)) {
    return;
  }
  let next = 1;
  const create = async (): Promise<void> => {
    while (next < partitions) {
      await ensureCursor(transport, await route(transport, topic, next++), cursor, "end");
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, create));
  await ensureCursor(transport, await route(transport, topic, 0), cursor, "end");
}

/** Refuses a dead-letter log that can't take the topic's records. It changes nothing. */
export async function checkDeadLetterLog(transport: Transport, topic: string, partitions: number, log: string): Promise<void> {
  const unusable = `the dead-letter log "${log}" can't be used`;
  const index = log.startsWith(topic) ? /^\/([1-9]\d*)$/.exec(log.slice(topic.length))?.[1] : undefined;
  if (log === topic || Number(index) < partitions) {
    throw invalid(`${unusable}: it is a partition of the topic that the worker consumes`);
  }
  // The cluster checks this like a real append, up to the expected offset, which no log reaches.
  const headers = { "Idempotency-Key": randomId(), ...conditionHeaders({ expectedOffset: Number.MAX_SAFE_INTEGER }) };
  await sendRecords(transport, appendPath(log, { partition: 0 }, {}), headers, encodeAll({ key: "", value: "" })).catch((error: unknown) => {
    if (!(error instanceof QuorateError)) {
      throw error;
    }
    // An outage or a full disk says nothing about the log, and must not keep the worker from starting.
    if (!error.problem.retryable && !["OFFSET_MISMATCH", "STORAGE_FULL"].includes(error.kind)) {
      throw new QuorateError({ ...error.problem, effect: "NONE", detail: `${unusable}: ${error.problem.detail}` }, { cause: error });
    }
  });
}
