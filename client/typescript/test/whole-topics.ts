import assert from "node:assert/strict";
import { it, type TestContext } from "node:test";

import { type InPartition, type Missed, partitionFor, Quorate, type TopicRecord } from "../src/index.js";
import { collect, rejects } from "./expect.js";
import { intercepting, unreliable } from "./network.js";
import type { RealGateway } from "./real.js";

const KEYS = Array.from({ length: 12 }, (_, at) => `u${at}`);
const COMPACT = { "cleanup.policy": "compact" };

const place = ({ partition, offset }: TopicRecord): string => `${partition}@${offset}`;

/** A key that belongs in this one of four partitions. */
function keyOf(partition: number, from = 0): string {
  return partitionFor(`u${from}`, 4) === partition ? `u${from}` : keyOf(partition, from + 1);
}

/** Returns a function that lists the warnings so far. */
function warnings(test: TestContext): () => string[] {
  const warn = test.mock.method(console, "warn", () => undefined);
  return () => warn.mock.calls.map((call) => String(call.arguments[0]));
}

/** The calls that cover all partitions of a topic, with a real gateway. */
export function wholeTopics(real: RealGateway): void {
  const quorate = new Quorate(real.url);
  const limit = { timeout: 180_000 };

  async function send(topic: string, value: string): Promise<void> {
    const producer = await quorate.topicProducer(topic);
    await Promise.all(KEYS.map((key) => producer.send({ key, value })));
  }

  /** A new compacted topic with four partitions, and a row for each key. */
  async function create(topic: string): Promise<string> {
    await quorate.putTopic(topic, { partitions: 4, settings: COMPACT });
    await send(topic, "first");
    return topic;
  }

  it("finds and changes a key of a topic in the partitions that have it", limit, async (test) => {
    const warned = warnings(test);
    const topic = await create("keyed");
    const key = keyOf(3);
    // Each new client has yet to learn that the table has partitions.
    const fresh = () => new Quorate(real.url).table(topic);
    assert.equal((await fresh().getMany(KEYS)).rows.length, KEYS.length);
    const { row, incarnation } = await fresh().get(key);
    await rejects(fresh().put(key, "no", { ifAbsent: true }), "KEY_MISMATCH");
    const { bookmark } = await fresh().put(key, "second", { ifOffset: row?.offset ?? null, incarnation });
    assert.equal((await fresh().get(key, { bookmark })).row?.value, "second");
    const first = quorate.table(topic, { partition: 0 });
    assert.equal((await first.get(key)).row, undefined);

    await first.put(key, "misplaced");
    assert.equal((await fresh().get(key)).row?.value, "misplaced");
    const scanned = await collect(quorate.scanTopic(topic));
    assert.deepEqual(scanned.map((one) => one.key), KEYS.toSorted());
    assert.equal(scanned.find((one) => one.key === key)?.partition, 0);
    await rejects(fresh().put(key, "no", { ifPresent: true }), "INVALID");
    await fresh().delete(key);
    assert.equal((await fresh().get(key)).row, undefined);

    const apart = [keyOf(1), keyOf(2)].map((one) => ({ key: one, value: "no" }));
    const { problem } = await rejects(quorate.appendMulti([{ log: topic, table: true, records: apart }]), "INVALID");
    assert.equal(problem.reason, "PARTITIONED");
    assert.equal((await fresh().deletePrefix("u")).rows, KEYS.length - 1);
    assert.deepEqual(warned(), []);
  });

  it("writes a key of a topic exactly once while answers get lost", limit, async () => {
    const topic = await create("counted");
    let answers = 0;
    const losing = intercepting("/appends", async (_, pass) => {
      const answer = await pass();
      return ++answers % 2 === 0 ? answer : Promise.reject(new TypeError("fetch failed"));
    });
    await new Quorate(real.url, { fetch: losing }).table(topic).put("new", "once", { ifAbsent: true });
    assert.equal((await collect(quorate.readTopic(topic))).length, KEYS.length + 1);
  });

  it("needs one request for a call on a plain table", limit, async () => {
    await quorate.putLog("plain", { table: {} });
    let requests = 0;
    const counting: typeof fetch = (address, request) => {
      requests++;
      return fetch(address, request);
    };
    const table = new Quorate(real.url, { fetch: counting }).table("plain");
    await table.put("k", "v");
    await table.get("k");
    await table.delete("k");
    assert.equal(requests, 3);
  });

  it("covers all partitions or is refused, in every call that takes a name", limit, async (test) => {
    const warned = warnings(test);
    const topic = await create("named");
    await quorate.putCursor(topic, "c");
    const keyed = { key: keyOf(0), value: "second" };
    const calls: Record<string, (where: InPartition) => Promise<unknown>> = {
      read: (where) => quorate.read(topic, where),
      tail: (where) => collect(quorate.tail(topic, { from: 0, ...where }), 1),
      scan: (where) => collect(quorate.table(topic, where).scan()),
      follow: (where) => collect(quorate.table(topic, where).follow(), 1),
      cached: async (where) => { (await quorate.table(topic, where).cached()).close(); },
      cursors: (where) => quorate.cursors(topic, where),
      cursor: (where) => quorate.cursor(topic, "c", where),
      putCursor: (where) => quorate.putCursor(topic, "c", { to: 0 }, where),
      moveCursor: (where) => quorate.moveCursor(topic, "c", 0, where),
      append: (where) => quorate.append(topic, keyed, where),
      producer: (where) => quorate.producer(topic, where).append(keyed),
      trim: (where) => quorate.trim(topic, 0, where),
    };
    for (const [name, call] of Object.entries(calls)) {
      assert.equal((await rejects(call({}), "INVALID")).problem.reason, "PARTITIONED", name);
      await call({ partition: 0 });
    }
    assert.deepEqual((await quorate.read(topic, { partition: 2 })).records, (await quorate.read(`${topic}/2`)).records);

    const cursors = () => collect(quorate.listCursors({ topic, cursor: "c" }));
    await quorate.putCursor(topic, "c", { hold: { maxBytes: 1 << 20 } });
    await quorate.moveCursor(topic, "c", "end");
    assert.deepEqual((await cursors()).map(({ behindRecords, hold }) => [behindRecords, hold?.maxBytes]), Array(4).fill([0, 1 << 20]));
    await quorate.deleteCursor(topic, "c", { partition: 0 });
    assert.equal((await cursors()).length, 3);
    await quorate.putCursor(topic, "c", {}, { partition: 0 });
    await quorate.deleteCursor(topic, "c");
    assert.deepEqual(await cursors(), []);

    await quorate.putLog(topic, { readLevel: "linearizable", table: { maxBytes: 1 << 20 } });
    await quorate.updateRetention(topic, { maxRecords: 100 });
    const { writerEpoch } = await quorate.fence(topic);
    for (const partition of [0, 1, 2, 3]) {
      const log = await quorate.log(topic, { partition });
      const settings = [log.readLevel, log.table?.maxBytes, log.retention?.maxRecords, log.writerEpoch];
      assert.deepEqual(settings, ["linearizable", 1 << 20, 100, writerEpoch]);
      const record = { key: keyOf(partition), value: "after the fence" };
      await rejects((await quorate.topicProducer(topic)).send(record), "FENCED");
      assert.equal((await (await quorate.topicProducer(topic, { writerEpoch })).send(record)).partition, partition);
    }

    await quorate.deleteLog(topic);
    assert.deepEqual([await collect(quorate.logs(topic)), warned()], [[], []]);
  });

  it("gives a plain worker partition 0, and warns once unless it names the partition", limit, async (test) => {
    const warned = warnings(test);
    const topic = "warned";
    await quorate.putTopic(topic, { partitions: 4 });
    await rejects(quorate.append(topic, "refused", { expectedOffset: 0 }), "INVALID");
    await quorate.append(topic, "keyless");
    const work = async (cursor: string, options: { partition?: number }): Promise<void> => {
      const worker = await quorate.consume(topic, cursor, options);
      assert.deepEqual([...((await worker.next()) ?? [])].map(({ value }) => value), ["keyless"]);
      await worker.close();
    };
    await work("a", { partition: 0 });
    assert.deepEqual(warned(), []);
    await work("b", {});
    await work("c", {});
    assert.match(warned().join("\n"), /^.*4 partitions.*consumeTopic.*$/);
  });

  it("reads a topic in pages, and fails if a partition is lost", limit, async () => {
    const topic = await create("paged");
    await quorate.append(`${topic}/1`, Array.from({ length: 1500 }, (_, at) => ({ key: `k${at}`, value: "v" })));
    const records = await collect(quorate.readTopic(topic));
    assert.deepEqual([records.length, new Set(records.map(place)).size], [1512, 1512]);
    assert.equal((await collect(quorate.scanTopic(topic, { prefix: "k" }))).length, 1500);
    const last = await collect(quorate.scanTopic(topic, { reverse: true, limit: 2 }));
    assert.deepEqual(last.map(({ key }) => key), ["u9", "u8"]);
    assert.deepEqual(await collect(quorate.readTopic(topic, { since: new Date(Date.now() + 3_600_000) })), []);
    await quorate.deleteLog(`${topic}/2`);
    for (const items of [quorate.readTopic(topic), quorate.scanTopic(topic), quorate.tailTopic(topic)]) {
      assert.match((await rejects(collect(items), "LOG_NOT_FOUND")).message, /partition 2/);
    }
  });

  it("tails a topic across broken connections and growth, and continues after any record", limit, async () => {
    const topic = await create("tailed");
    const tail = new Quorate(real.url, { fetch: unreliable(fetch, { requests: 0, answers: 0, pieces: 3 }) }).tailTopic(topic, { from: "oldest" });
    const first = (await tail.next()).value ?? assert.fail("the tail has ended");
    await quorate.updateTopic(topic, { partitions: 6 });
    await send(topic, "second");
    const tailed = [first, ...(await collect(tail, 2 * KEYS.length - 1))];
    assert.deepEqual(tailed.map(place).sort(), (await collect(quorate.readTopic(topic))).map(place).sort());
    for (const [at, { id }] of tailed.slice(0, -1).entries()) {
      const rest = tailed.slice(at + 1);
      const resumed = await collect(quorate.tailTopic(topic, { after: id }), rest.length);
      assert.deepEqual(resumed.map(place).sort(), rest.map(place).sort());
    }
  });

  it("rewinds a cursor in all partitions, and lists the cursors of many logs", limit, async () => {
    const topic = await create("rewound");
    const behind = async (): Promise<number> =>
      (await collect(quorate.listCursors({ topic, cursor: "c" }))).reduce((sum, cursor) => sum + cursor.behindRecords, 0);
    const rewound = await quorate.rewindTopic(topic, "c", "end");
    assert.deepEqual([rewound.map(({ partition }) => partition), await behind()], [[0, 1, 2, 3], 0]);
    for (const [to, records] of [["oldest", KEYS.length], [new Date(Date.now() + 30_000), 0], [new Date(1), KEYS.length]] as const) {
      await quorate.rewindTopic(topic, "c", to);
      assert.equal(await behind(), records);
    }
    await rejects(quorate.rewindTopic(topic, "c", new Date(Date.now() + 3_600_000)), "INVALID");
    await rejects(quorate.rewindTopic(topic, "c", 3 as never), "INVALID");
    const listed = await collect(quorate.listCursors({ logPrefix: `${topic}/` }));
    assert.deepEqual(listed.map(({ log }) => log), [1, 2, 3].map((partition) => `${topic}/${partition}`));
  });

  it("matches a version only with its own row", limit, async () => {
    const table = quorate.table(await create("versioned"));
    const key = keyOf(3);
    const { version } = await table.get(key);
    await assert.rejects(table.put(key, "stale", { ifVersion: version?.replace(/-3$/, "-2") }), { kind: "KEY_MISMATCH" });
    await table.put(key, "second", { ifVersion: version });
    await assert.rejects(table.put(key, "stale", { ifVersion: version }), { kind: "KEY_MISMATCH" });
    await table.put("new", "first", { ifVersion: (await table.get("new")).version });
    await assert.rejects(table.put("new", "stale", { ifVersion: null }), { kind: "KEY_MISMATCH" });
  });

  it("gives readers and workers the keys that compaction has kept", limit, async (test) => {
    const warned = warnings(test);
    const topic = "compacted";
    await Promise.all([quorate.putTopic(topic, { settings: COMPACT }), quorate.putLog("compacted-dead")]);
    await quorate.append(topic, ["a", "b", "a", "c", "a", "d", "d"].map((key) => ({ key, value: key })));
    await quorate.trim(topic, 6);
    assert.deepEqual((await collect(quorate.readTopic(topic))).map(({ offset }) => offset), [1, 3, 4, 6]);
    assert.deepEqual((await quorate.read(topic)).records.map(({ offset }) => offset), [1, 3, 4, 6]);

    const missed: Missed[] = [];
    const seen: string[] = [];
    const deadLetter = { log: "compacted-dead", attempts: 2 };
    for await (const delivery of await quorate.consumeTopic(topic, "c", { deadLetter, maxRecords: 2, onMissed: (one) => missed.push(one) })) {
      for (const record of delivery) {
        seen.push(`${record.offset}#${record.deliveries}`);
        if (record.key === "c") {
          await delivery.fail(record, "it fails");
        } else {
          delivery.done(record);
        }
      }
      if (seen.includes("6#1")) {
        break;
      }
    }
    assert.deepEqual([seen, missed, warned()], [["1#1", "3#1", "3#2", "4#1", "6#1"], [], []]);
    assert.deepEqual((await quorate.read(deadLetter.log)).records.map(({ key }) => key), ["c"]);

    assert.equal((await quorate.read(topic, { compacted: false })).records.length, 1);
  });
}
