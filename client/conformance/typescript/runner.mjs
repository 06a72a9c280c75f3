// Plays scenarios with the TypeScript client: reads commands from stdin, a line of JSON each, and answers in the same
// way.
// @ts-check
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";

import { Quorate, QuorateError } from "../../typescript/dist/index.js";
import { withLock } from "./lock.mjs";
import { callSchedule } from "./schedules.mjs";
import { callTable, copy } from "./tables.mjs";
import { callTopic } from "./topics.mjs";

/**
 * A command from the harness. The README lists them.
 * @typedef {{
 *   do: string, log: string, records: string[], expected_offset?: number, writer_epoch?: number, key?: string,
 *   batch?: number, flush_every?: number, producer?: string, from?: number, count: number, timeout_ms?: number,
 *   to: string, before: number, since_ms?: number, skip_trimmed?: boolean, cursor: string, until: string,
 *   lease_ms?: number, attempts: number, shared?: boolean, topic?: boolean, fail: string[],
 *   reject?: string[], postpone?: string[], hang?: string[], job_timeout_ms?: number, retry_ms?: [number, number],
 * }} Command
 */

const url = process.env["QUORATE_URL"] ?? "";
const tokenFile = process.env["QUORATE_TOKEN_FILE"];
const credentials = tokenFile === undefined ? {} : { token: () => readFile(tokenFile, "utf8") };
const usual = new Quorate(url, { ...credentials, timeoutMs: 60_000 });

/**
 * @param {unknown} error
 * @returns {object}
 */
function failure(error) {
  if (!(error instanceof QuorateError)) {
    throw error;
  }
  const { kind, effect, problem, message } = error;
  return { error: { kind, effect, retryable: problem.retryable, message } };
}

/**
 * @param {Promise<import("../../typescript/dist/index.js").Appended>} appended
 * @returns {Promise<object>}
 */
function result(appended) {
  return appended.then(({ firstOffset }) => ({ offset: firstOffset }), failure);
}

/**
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object>}
 */
async function run(quorate, command) {
  const { log, records, expected_offset: expectedOffset } = command;
  switch (command.do) {
    case "create":
      await quorate.putLog(log);
      return {};
    case "append": {
      const { key } = command;
      const given = key === undefined ? records : records.map((value) => ({ key, value }));
      return result(quorate.append(log, given, { expectedOffset, writerEpoch: command.writer_epoch }));
    }
    case "append_each":
      return { results: await Promise.all(records.map((record) => result(quorate.append(log, record)))) };
    case "append_multi": {
      const copies = { log: command.to, records: records.map((record) => `${record} copy`), expectedOffset };
      return result(quorate.appendMulti([{ log, records }, copies]).then(([first]) => first));
    }
    case "produce":
      return { results: await produce(quorate, command) };
    case "table":
      return callTable(quorate, command);
    case "copy":
      return copy(quorate, command);
    case "lock":
      if (command.keep) {
        await quorate.lock(log);
        return {};
      }
      await withLock(quorate, log, async (token) => (await quorate.append(log, String(token))).firstOffset % 2 === 0);
      return {};
    case "fence":
      return { epoch: (await quorate.fence(log)).writerEpoch };
    case "trim":
      return { start: (await quorate.trim(log, command.before)).startOffset };
    case "read": {
      const start = command.since_ms === undefined ? { from: command.from ?? 0 } : { since: command.since_ms };
      return { records: (await readAll(quorate, log, start)).map(({ value }) => value) };
    }
    case "tail":
      return tail(quorate, command);
    case "consume":
      return consume(quorate, command);
    case "work":
      return work(quorate, command);
    case "topic":
      return callTopic(quorate, command);
    case "schedule":
      return callSchedule(quorate, command);
    default:
      throw new Error(`unknown command ${command.do}`);
  }
}

/**
 * @param {Quorate} quorate
 * @param {string} log
 * @param {import("../../typescript/dist/index.js").Start} start
 * @returns {Promise<import("../../typescript/dist/index.js").LogRecord[]>}
 */
async function readAll(quorate, log, start) {
  const page = await quorate.read(log, { ...start, maxStalenessMs: 0 });
  const rest = page.nextOffset < page.endOffset ? await readAll(quorate, log, { from: page.nextOffset }) : [];
  return [...page.records, ...rest];
}

/**
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object>}
 */
async function tail(quorate, { log, from = 0, count, skip_trimmed: skip }) {
  const records = [];
  /** @type {number[][]} */
  const gaps = [];
  const all = quorate.tail(log, {
    from,
    onTrimmed: skip ? "skip" : "fail",
    onGap: ({ fromOffset, toOffset }) => gaps.push([fromOffset, toOffset]),
  });
  for await (const { value } of all) {
    if (records.push(value) === count) {
      break;
    }
  }
  return { records, gaps };
}

/**
 * Works on all records up to one with the value `until`, and appends a result for each.
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object>}
 */
async function consume(quorate, { log, cursor, to, until, lease_ms: leaseMs }) {
  for await (const delivery of await quorate.consume(log, cursor, { leaseMs })) {
    const values = [...delivery].map(({ value }) => value);
    await delivery.append([{ log: to, records: values.map((value) => `${value} done`) }]);
    if (values.at(-1) === until) {
      break;
    }
  }
  return {};
}

/**
 * Handles `count` records, and fails those in `fail` until they are dead letters.
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object>}
 */
async function work(quorate, command) {
  const { log, cursor, to, attempts, shared, topic, fail, count, reject = [], postpone = [], hang = [] } = command;
  /** @type {Map<string, number>} */
  const timesSeen = new Map();
  const done = [];
  /** @type {object[]} */
  const dead = [];
  const worker = await quorate[topic ? "consumeTopic" : "consume"](log, cursor, {
    shared,
    deadLetter: { log: to, attempts },
    jobTimeoutMs: command.job_timeout_ms,
    retryDelay: command.retry_ms && { firstMs: command.retry_ms[0], longestMs: command.retry_ms[1] },
    onDeadLetter: ({ offset, attempts, error }) => dead.push({ offset, attempts, error }),
  });
  for await (const delivery of worker) {
    for (const record of delivery) {
      const value = String(record.value);
      const times = (timesSeen.get(value) ?? 0) + 1;
      timesSeen.set(value, times);
      if (fail.includes(value)) {
        await delivery.fail(record, `cannot process ${value}`);
      } else if (reject.includes(value)) {
        await delivery.reject(record, `cannot process ${value}`);
      } else if (postpone.includes(value) && times <= 4) {
        delivery.postpone(record, { delayMs: 10 });
      } else if (hang.includes(value) && times === 1) {
        // On an ordered cursor, acknowledging a later record would acknowledge this one too.
        if (!shared) {
          break;
        }
      } else {
        delivery.done(record);
        done.push(record.value);
      }
    }
    if (done.length + dead.length >= count) {
      break;
    }
  }
  const moved = await readAll(quorate, to, { from: 0 });
  const letters = moved.map(({ headers }) => Object.fromEntries(headers.map(({ name, value }) => [name, value])));
  return { done, dead, letters };
}

/**
 * Appends without waiting for each answer. A producer that is resumed is a series of idempotency keys here.
 * @param {Quorate} quorate
 * @param {Command} command
 * @returns {Promise<object[]>}
 */
async function produce(quorate, command) {
  const { log, records, batch = 1, flush_every: flushEvery = Infinity, producer: id } = command;
  const producer = quorate.producer(log, { writerEpoch: command.writer_epoch });
  const results = [];
  for (let first = 0; first < records.length; first += batch) {
    const next = records.slice(first, first + batch);
    const options = { idempotencyKey: `${id} ${first}` };
    results.push(result(id === undefined ? producer.append(next) : quorate.append(log, next, options)));
    if (id !== undefined || results.length % flushEvery === 0) {
      await Promise.all(results);
    }
  }
  return Promise.all(results);
}

for await (const line of createInterface({ input: process.stdin })) {
  /** @type {Command} */
  const command = JSON.parse(line);
  const quorate = command.timeout_ms === undefined ? usual : new Quorate(url, { ...credentials, timeoutMs: command.timeout_ms });
  console.log(JSON.stringify(await run(quorate, command).catch(failure)));
}
