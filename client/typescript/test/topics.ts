import assert from "node:assert/strict";
import { it, type TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";

import { type Delivery, partitionFor, Quorate, type TopicWorker, type TopicWorkerOptions } from "../src/index.js";
import { rejects, until } from "./expect.js";
import type { RealGateway } from "./real.js";

const KEYS = Array.from({ length: 30 }, (_, key) => String(key));
const next = async (worker: TopicWorker): Promise<Delivery> => (await worker.next()) ?? assert.fail("the worker has stopped");

/** Acknowledges so many records. */
async function finish(worker: TopicWorker, records: number): Promise<void> {
  for (let left = records; left > 0; ) {
    const delivery = await next(worker);
    left -= delivery.size;
    delivery.done();
  }
  await worker.flush();
}

/** Topics with a real gateway. */
export function topics(real: RealGateway): void {
  const quorate = new Quorate(real.url);
  const limit = { timeout: 180_000 };

  /** A new topic with six partitions, a way to send a value for each key, and one to open workers. */
  async function setUp(test: TestContext, topic: string) {
    await quorate.putTopic(topic, { partitions: 6 });
    const producer = await quorate.topicProducer(topic);
    const send = (value: string) => Promise.all(KEYS.map((key) => producer.send({ key, value })));
    const open = async (options: TopicWorkerOptions = {}): Promise<TopicWorker> => {
      // No lease ends during a test, so partitions move only by a handover.
      const worker = await quorate.consumeTopic(topic, "billing", { leaseMs: 300_000, ...options });
      test.after(() => Promise.allSettled([worker.close()]));
      return worker;
    };
    return { topic, send, open };
  }

  it("rebalances a topic's partitions, and keeps each key in order", limit, async (test) => {
    const { topic, send, open } = await setUp(test, "balanced");
    const seen = new Map(KEYS.map((key): [unknown, unknown[]] => [key, []]));
    const work = async (worker: TopicWorker): Promise<void> => {
      for (let delivery = await worker.next(); delivery !== undefined; delivery = await worker.next()) {
        for (const { key, value } of delivery) {
          // Leaves time for a later delivery to overtake this one.
          await setTimeout(1);
          seen.get(key)?.push(value);
        }
        delivery.done();
      }
    };
    const workers: TopicWorker[] = [];
    const join = async (): Promise<() => Promise<void>> => {
      const stop = new AbortController();
      const worker = await open({ maxRecords: 3, signal: stop.signal });
      workers.push(worker);
      const loops = Promise.all([worker, worker, worker].map(work));
      return async () => {
        stop.abort();
        await loops;
        await worker.close();
      };
    };
    const sent: string[] = [];
    const sendUntilShares = (shares: string) => until(`the shares are ${shares}`, async () => {
      const values = [String(sent.length), String(sent.length + 1)];
      sent.push(...values);
      await Promise.all(values.map(send));
      return workers.map(({ partitions }) => partitions.length).join() === shares;
    });
    const leave = await join();
    await sendUntilShares("6");
    await Promise.all([join(), join()]);
    await sendUntilShares("2,2,2");
    await leave();
    await sendUntilShares("0,3,3");
    await until("there is no lag", async () => (await quorate.topic(topic)).consumerGroups[0]?.lag === 0);
    assert.deepEqual([...seen.values()], KEYS.map(() => sent));
  });

  it("uses added partitions, and starts them at their oldest record", limit, async (test) => {
    const { topic, send, open } = await setUp(test, "growing");
    await send("old");
    const worker = await open({ start: "end" });
    await rejects(quorate.putTopic(topic, { partitions: 9 }), "LOG_EXISTS");
    const grown = await quorate.updateTopic(topic, { partitions: 9, settings: { "retention.ms": 3_600_000 } });
    assert.equal(grown.partitions[8]?.log?.retention?.maxAgeMs, 3_600_000);
    await quorate.append(`${topic}/8`, "new");
    await until("the producer uses them", async () => (await send("new")).some(({ partition }) => partition >= 6));
    for (let left = (await quorate.topic(topic)).records - KEYS.length; left > 0; ) {
      const delivery = await next(worker);
      assert.ok([...delivery].every(({ value }) => value === "new"));
      left -= delivery.size;
      delivery.done();
    }
    await worker.close();
    assert.equal((await quorate.topics(topic)).topics[0]?.partitionCount, 9);
    await quorate.deleteTopic(topic);
    assert.deepEqual(await quorate.topics(topic), { topics: [], strayLogs: [], missingGroups: [] });
  });

  it("reports a lost partition, continues with the others, and ends with its topic", limit, async (test) => {
    const { topic, send, open } = await setUp(test, "damaged");
    const others = (await send("value")).filter(({ partition }) => partition !== 3).length;
    await quorate.deleteLog(`${topic}/3`);
    assert.equal((await quorate.putTopic(topic, { partitions: 6 })).partitions[3]?.state, "lost");
    const key = KEYS.find((key) => partitionFor(key, 6) === 3) ?? assert.fail("no key has that partition");
    await rejects((await quorate.topicProducer(topic)).send({ key, value: "late" }), "LOG_NOT_FOUND");
    let outage: Error | undefined;
    const worker = await open({ onOutage: (error) => (outage = error) });
    await finish(worker, others);
    const recreate = async (): Promise<void> => {
      await until("the partition is reported", () => outage !== undefined);
      real.recreatePartition(topic, 3);
      await (await quorate.topicProducer(topic)).send({ key, value: "again" });
      await finish(worker, 1);
      await until("the outage ends", () => outage === undefined);
    };
    await recreate();
    await quorate.deleteLog(`${topic}/3`);
    await recreate();
    await quorate.deleteTopic(topic);
    await rejects(worker.next(), "LOG_NOT_FOUND");
  });

  it("claims no further partition while a record has its last attempt", limit, async (test) => {
    const { topic, send, open } = await setUp(test, "crashed");
    await Promise.all([send("value"), quorate.putLog("untried")]);
    // This uses an attempt in each partition, as a crash does.
    for (const { name } of (await quorate.topic(topic)).partitions.flatMap(({ log }) => log ?? [])) {
      const { claim } = await quorate.claim(name, "billing", { create: {} });
      await quorate.acknowledge(name, "billing", { claim: claim ?? 0, release: true });
    }
    const worker = await open({ deadLetter: { log: "untried", attempts: 2 } });
    const first = await next(worker);
    await until("the worker has all partitions", () => worker.partitions.length === 6);
    const [group] = (await quorate.topic(topic)).consumerGroups;
    // There is one claim, unless the machine is so slow that some lose their turn.
    assert.ok(group?.partitions.some(({ cursor }) => cursor?.claims.length === 0));
    assert.deepEqual([...first].map(({ deliveries }) => deliveries), [2]);
    first.done();
    await finish(worker, KEYS.length - 1);
  });
}
