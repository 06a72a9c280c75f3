import assert from "node:assert/strict";
import { it, type TestContext } from "node:test";

import { type DeadLetter, type Delivery, type Missed, Quorate, type Worker, type WorkerOptions } from "../src/index.js";
import { rejects, until } from "./expect.js";
import { unreliable } from "./network.js";
import type { RealGateway } from "./real.js";

const numbers = (count: number): string[] => Array.from({ length: count }, (_, number) => String(number));
const values = (delivery: Delivery): unknown[] => [...delivery].map(({ value }) => value);
const next = async (worker: Worker): Promise<Delivery> => (await worker.next()) ?? assert.fail("the worker has stopped");

/** Workers with a real gateway. */
export function workers(real: RealGateway): void {
  const quorate = new Quorate(real.url);
  let queues = 0;

  /** A new log with jobs, a second log in its group, and a way to open workers that stop with the test. */
  async function setUp(test: TestContext, jobs: string[]) {
    const [log, other] = [`{q${++queues}}/jobs`, `{q${queues}}/other`];
    await Promise.all([quorate.putLog(log), quorate.putLog(other)]);
    if (jobs.length > 0) {
      await quorate.append(log, jobs);
    }
    const open = async (options: WorkerOptions, client = quorate): Promise<Worker> => {
      const worker = await client.consume(log, "c", options);
      // Some tests end their worker with an error, which closing repeats.
      test.after(() => Promise.allSettled([worker.close()]));
      return worker;
    };
    const others = async () => (await quorate.read(other, { maxStalenessMs: 0 })).records;
    return { log, other, open, others, cursor: () => quorate.cursor(log, "c") };
  }

  for (const shared of [false, true]) {
    const mode = shared ? "shared" : "ordered";

    it(`${mode}: stops before the next record when the cursor is moved, and then continues`, async (test) => {
      const { log, other, open, others } = await setUp(test, numbers(5));
      const lost: string[] = [];
      const worker = await open({ shared, maxRecords: 5, leaseMs: 1000, onLost: ({ kind }) => lost.push(kind) });
      const delivery = await next(worker);
      const begun = [];
      for (const record of delivery) {
        begun.push(record.value);
        await quorate.moveCursor(log, "c", 4);
        await until("the loss is known", () => delivery.lost);
        assert.equal(await delivery.fail(record, "late"), "lost");
      }
      assert.deepEqual([begun, lost], [["0"], ["CLAIM_LOST"]]);
      await rejects(delivery.append([{ log: other, records: "late" }]), "CLAIM_LOST");
      await rejects(worker.flush(), "CLAIM_LOST");
      assert.deepEqual([values(await next(worker)), await others()], [["4"], []]);
    });

    it(`${mode}: ends when its cursor is deleted, and does not create it again`, async (test) => {
      const { log, open } = await setUp(test, []);
      const worker = await open({ shared, leaseMs: 1000 });
      const ended = worker.next();
      await Promise.all([assert.rejects(ended, { kind: "CURSOR_NOT_FOUND" }), quorate.deleteCursor(log, "c")]);
      assert.deepEqual(await quorate.cursors(log), []);
    });

    it(`${mode}: waits out an outage that is longer than its timeout`, async (test) => {
      const { log, other, open, others, cursor } = await setUp(test, ["a", "b"]);
      const losses = { requests: 0, answers: 0, pieces: Infinity };
      const client = new Quorate(real.url, { fetch: unreliable(fetch, losses) });
      const reports: unknown[] = [];
      const deadLetter = { log: other, attempts: 1 };
      const worker = await open({ shared, maxRecords: 1, deadLetter, onOutage: (error) => reports.push(error?.kind) }, client);
      const { now } = Date;
      let skipped = 0;
      test.mock.method(Date, "now", () => now() + skipped);
      const throughOutage = async <T>(work: () => Promise<T>): Promise<T> => {
        const before = reports.length;
        losses.answers = 1;
        const result = work();
        await until("the outage is reported", () => reports.length > before);
        skipped += 3_600_000;
        losses.answers = 0;
        return result;
      };
      const first = await next(worker);
      await throughOutage(() => first.append([{ log: other, records: "A" }]));
      const second = await throughOutage(() => next(worker));
      assert.equal(await throughOutage(() => second.fail([...second][0] ?? assert.fail(), "no")), "moved");
      await quorate.append(log, "c");
      (await next(worker)).done();
      await throughOutage(() => worker.flush());
      assert.deepEqual(reports, [1, 2, 3, 4].flatMap(() => ["UNAVAILABLE", undefined]));
      assert.deepEqual([(await others()).map(({ value }) => value), (await cursor()).offset], [["A", "b"], 3]);
    });

    it(`${mode}: finishes the current record on a signal, and gives back the rest untried`, async (test) => {
      const { open, cursor } = await setUp(test, numbers(3));
      const stop = new AbortController();
      for await (const delivery of await open({ shared, maxRecords: 3, signal: stop.signal })) {
        for (const { value } of delivery) {
          delivery.setState(`after ${String(value)}`);
          stop.abort();
        }
        delivery.done();
      }
      assert.deepEqual((await cursor()).claims, []);
      const successor = await open({ shared, maxRecords: 3 });
      const again = [...(await next(successor))].map(({ offset, deliveries }) => [offset, deliveries]);
      assert.deepEqual([again, successor.state], [[[1, 1], [2, 1]], "after 0"]);
    });

    it(`${mode}: moves a record that crashes its workers, and no other`, async (test) => {
      const { other, open, others, cursor } = await setUp(test, ["a", "poison", "c"]);
      const moved: DeadLetter[] = [];
      const options = { shared, maxRecords: 3, deadLetter: { log: other, attempts: 2 } };
      const done = new Set<unknown>();
      let counted = 0;
      while (done.size < 2) {
        const worker = await open({ ...options, onDeadLetter: (one) => moved.push(one) });
        for await (const delivery of worker) {
          if (values(delivery).includes("poison")) {
            break;
          }
          delivery.done();
          values(delivery).forEach((value) => done.add(value));
          if (done.size === 2) {
            break;
          }
        }
        counted += worker.deadLetters;
      }
      assert.deepEqual(moved.map(({ offset, log, error }) => [offset, log, error]), [[1, other, "it was not acknowledged"]]);
      assert.deepEqual([counted, (await cursor()).deadLetters, (await others()).map(({ value }) => value)], [1, 1, ["poison"]]);
    });

    it(`${mode}: delivers more than a page without acknowledgements, each record once`, async (test) => {
      const { log, open, cursor } = await setUp(test, []);
      await Promise.all(numbers(7).map((key) => quorate.append(log, { key, value: "x".repeat(1_000_000) })));
      const worker = await open({ shared, maxRecords: 7 });
      const deliveries: Delivery[] = [];
      const keys = () => deliveries.flatMap((delivery) => [...delivery].map(({ key }) => key));
      while (keys().length < 7) {
        deliveries.push(await next(worker));
      }
      assert.deepEqual([keys(), deliveries.length > 1], [numbers(7), true]);
      deliveries.forEach((delivery) => { delivery.done(); });
      await worker.flush();
      assert.equal((await cursor()).offset, 7);
    });

    it(`${mode}: reports records that were trimmed before they were acknowledged or moved`, async (test) => {
      const { log, other, open } = await setUp(test, numbers(3));
      const missed: Missed[] = [];
      const worker = await open({ shared, deadLetter: { log: other, attempts: 1 }, onMissed: (one) => missed.push(one) });
      const delivery = await next(worker);
      await quorate.trim(log, 2);
      const [first = assert.fail()] = delivery;
      assert.equal(await delivery.fail(first, "too late"), "returned");
      assert.deepEqual(values(await next(worker)), ["2"]);
      assert.deepEqual(missed, [{ fromOffset: 0, toOffset: 2, records: 2 }]);
    });
  }

  it("ordered: a failed record comes again with all later ones, but not the earlier ones", async (test) => {
    const worker = await (await setUp(test, numbers(4))).open({});
    const delivery = await next(worker);
    const begun = [];
    for (const record of delivery) {
      if (begun.push(record.value) === 2) {
        assert.equal(await delivery.fail(record, new Error("not yet")), "returned");
      }
    }
    delivery.done();
    const again = [...(await next(worker))].map(({ offset, deliveries }) => [offset, deliveries]);
    assert.deepEqual([begun, again], [["0", "1"], [[1, 2], [2, 1], [3, 1]]]);
  });

  it("refuses a dead-letter log that can't be used, before it creates the cursor", async (test) => {
    const { log, open } = await setUp(test, ["a"]);
    const error = await rejects(open({ deadLetter: { log: `${log}-typo`, attempts: 3 } }), "LOG_NOT_FOUND");
    assert.match(error.message, /^the dead-letter log ".*-typo" can't be used: /);
    assert.deepEqual(await quorate.cursors(log), []);
  });

  it("closes within its timeout during an outage, and reports the missing acknowledgement", async (test) => {
    const { open } = await setUp(test, ["a"]);
    const losses = { requests: 0, answers: 0, pieces: Infinity };
    const worker = await open({ shared: true }, new Quorate(real.url, { fetch: unreliable(fetch, losses) }));
    (await next(worker)).done();
    losses.requests = 1;
    let now = Date.now();
    test.mock.method(Date, "now", () => (now += 5_000));
    await rejects(worker.close(), "UNAVAILABLE", "UNKNOWN");
  });

  it("shares twelve slow jobs evenly among three idle workers", async (test) => {
    const { log, open } = await setUp(test, []);
    const all = await Promise.all([1, 2, 3].map(() => open({ shared: true })));
    let now = 0;
    test.mock.method(performance, "now", () => now);
    const counts = [0, 0, 0];
    let waiting = all.map(next);
    await quorate.append(log, numbers(12));
    // A job takes a second. The second claim of each worker probes with two jobs.
    for (let round = 1; round <= 3; round++) {
      for (const [worker, delivery] of (await Promise.all(waiting)).entries()) {
        counts[worker] = (counts[worker] ?? 0) + delivery.size;
        delivery.done();
      }
      now += round === 2 ? 2000 : 1000;
      waiting = round < 3 ? all.map(next) : [];
    }
    assert.deepEqual(counts, [4, 4, 4]);
  });
}
