// The commands about topics.
// @ts-check
import { setTimeout } from "node:timers/promises";

/**
 * @typedef {import("../../typescript/dist/index.js").Quorate} Quorate
 * @typedef {{
 *   call?: string, log: string, records: string[], cursor: string, partitions?: number, lease_ms?: number,
 *   table?: boolean, defaults?: boolean, key?: string, value?: string, keys?: string[], partition?: number,
 *   expect?: "absent" | "any" | number, prefix?: string, count: number, target?: "oldest" | "end", since_ms?: number,
 *   by?: string, writer_epoch?: number, max_age_ms?: number,
 * }} Command
 */

/**
 * The worker that stays open from `join` to `leave`.
 * @type {import("../../typescript/dist/index.js").TopicWorker | undefined}
 */
let member;

/**
 * @template T
 * @param {AsyncIterable<T>} items
 * @returns {Promise<T[]>}
 */
export async function collect(items) {
  const all = [];
  for await (const item of items) {
    all.push(item);
  }
  return all;
}

/**
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object>}
 */
export async function callTopic(quorate, command) {
  const { call, log, cursor, partitions, key = "" } = command;
  const table = quorate.table(log, { partition: command.partition });
  switch (call) {
    case "create": {
      /** @type {Record<string, string>} */
      const settings = command.table ? { "cleanup.policy": "compact" } : {};
      await quorate.putTopic(log, { partitions, settings, defaults: command.defaults });
      return {};
    }
    case "grow":
      await quorate.updateTopic(log, { partitions });
      return {};
    case "delete":
      await (command.by === "log" ? quorate.deleteLog(log) : quorate.deleteTopic(log));
      return {};
    case "retain":
      await quorate.updateRetention(log, { maxAgeMs: command.max_age_ms });
      return { max_age_ms: (await quorate.topic(log)).partitions.map((partition) => partition.log?.retention?.maxAgeMs) };
    case "list":
      return { topics: Object.fromEntries((await quorate.topics(log)).topics.map((topic) => [topic.name, topic.partitionCount])) };
    case "settings":
      return { settings: (await quorate.topic(log)).settings };
    case "differences":
      return { differing: ((await quorate.topic(log)).differences ?? []).map((sentence) => sentence.split(" ")[0]) };
    case "send":
      return send(quorate, command);
    case "put":
      await table.put(key, command.value ?? "", condition(command));
      return {};
    case "remove":
      await table.delete(key, condition(command));
      return {};
    case "get":
      return { values: Object.fromEntries((await table.getMany(command.keys ?? [])).rows.map((row) => [row.key, row.value])) };
    case "scan": {
      const rows = await collect(quorate.scanTopic(log, { prefix: command.prefix }));
      return { rows: rows.map((row) => [row.partition, row.key, row.value]) };
    }
    case "read":
      return { records: (await collect(quorate.readTopic(log))).map(shown) };
    case "tail":
      return tail(quorate, command);
    case "rewind":
      await quorate.rewindTopic(log, cursor, command.target ?? new Date(command.since_ms ?? NaN));
      return {};
    case "lag": {
      const group = (await quorate.topic(log)).consumerGroups.find(({ name }) => name === cursor);
      return { lag: group?.partitions.map(({ lag }) => lag) };
    }
    case "cursors": {
      if (command.by === "log") {
        return { cursors: (await quorate.cursors(log)).map(({ name, behindRecords }) => [log, name, behindRecords]) };
      }
      const cursors = await collect(quorate.listCursors({ [command.by === "topic" ? "topic" : "logPrefix"]: log, cursor }));
      return { cursors: cursors.map((listed) => [listed.log, listed.name, listed.behindRecords]) };
    }
    case "released":
      return released(quorate, command);
    case "join":
      member ??= await quorate.consumeTopic(log, cursor, { leaseMs: command.lease_ms });
      while (member.partitions.length !== partitions) {
        await setTimeout(20);
      }
      return {};
    case "leave":
      await member?.close();
      member = undefined;
      return {};
    default:
      throw new Error(`topics have no call ${call}`);
  }
}

/**
 * @param {Command} command
 * @returns {import("../../typescript/dist/index.js").WriteOptions}
 */
function condition({ expect }) {
  return typeof expect === "number" ? { ifOffset: expect } : { ifAbsent: expect === "absent", ifPresent: expect === "any" };
}

/**
 * @param {import("../../typescript/dist/index.js").TopicRecord} record
 * @returns {object}
 */
function shown({ partition, offset, key, value, headers }) {
  return { partition, offset, key: key ?? null, value, headers: headers.map(({ name }) => name) };
}

/**
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object>}
 */
async function send(quorate, { log, records, writer_epoch: writerEpoch }) {
  const producer = await quorate.topicProducer(log, { writerEpoch });
  const sent = await Promise.all(records.map((value) => producer.send({ key: value.split(":")[0], value })));
  return { partitions: sent.map(({ partition }) => partition), results: sent.map(({ firstOffset }) => ({ offset: firstOffset })) };
}

/**
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object>}
 */
async function tail(quorate, command) {
  const { log, partitions, count } = command;
  const records = [];
  for await (const record of quorate.tailTopic(log, { from: "oldest" })) {
    if (records.push(shown(record)) === count) {
      break;
    }
    if (records.length === 1 && partitions !== undefined) {
      await quorate.updateTopic(log, { partitions });
      await send(quorate, command);
    }
  }
  return { records };
}

/**
 * Reads one log twice, and counts the warnings.
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object>}
 */
async function released(quorate, { log }) {
  const { warn } = console;
  let warnings = 0;
  console.warn = () => warnings++;
  try {
    await quorate.read(log);
    const values = (await quorate.read(log)).records.map(({ value }) => value);
    return { values, warnings };
  } finally {
    console.warn = warn;
  }
}
