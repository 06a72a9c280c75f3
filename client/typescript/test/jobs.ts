import assert from "node:assert/strict";
import { once } from "node:events";
import { it, type TestContext } from "node:test";

import { type DeliveredRecord, type Delivery, Quorate, type Worker, type WorkerOptions } from "../src/index.js";
import { rejects, until } from "./expect.js";
import { type Body, intercepting } from "./network.js";
import type { RealGateway } from "./real.js";

const HOUR_MS = 3_600_000;
const limit = { timeout: 120_000 };

const next = async (worker: Pick<Worker, "next">): Promise<Delivery> => (await worker.next()) ?? assert.fail("the worker has stopped");
const first = ([record]: Delivery): DeliveredRecord => record ?? assert.fail("the delivery is empty");
const attempts = (delivery: Delivery): number[][] => [...delivery].map(({ offset, deliveries }) => [offset, deliveries]);
const aborted = async (signal: AbortSignal): Promise<unknown> => signal.aborted || once(signal, "abort");

/** A `fetch` that changes fields in the answers to claims. */
const claimsWith = (fields: () => Body): typeof fetch =>
  intercepting("/claims", async (_, send) => {
    const answer = await send();
    return answer.ok ? Response.json({ ...((await answer.json()) as Body), ...fields() }) : answer;
  });

/** Retries, time limits and slow jobs with a real gateway. */
export function jobs(real: RealGateway): void {
  const quorate = new Quorate(real.url);
  let queues = 0;

  /** A new log with so many jobs, a second log in its group, and a way to open workers that stop with the test. */
  async function setUp(test: TestContext, count: number) {
    const [log, other] = [`{j${++queues}}/jobs`, `{j${queues}}/other`];
    await Promise.all([quorate.putLog(log), quorate.putLog(other)]);
    await quorate.append(log, Array.from({ length: count }, (_, job) => String(job)));
    const open = async (options: WorkerOptions, network = fetch): Promise<Worker> => {
      const worker = await new Quorate(real.url, { fetch: network }).consume(log, "c", { maxRecords: 3, ...options });
      test.after(() => worker.close());
      return worker;
    };
    const others = async () => (await quorate.read(other, { maxStalenessMs: 0 })).records.map(({ value }) => value);
    return { log, other, open, others, counts: async () => (await quorate.cursor(log, "c")).jobs };
  }

  it("backs off only with retryDelay, with one jitter for a claim, and counts the delayed jobs", limit, async (test) => {
    const { open, counts } = await setUp(test, 7);
    const delays = new Set<unknown>();
    const watched = intercepting("/acknowledgements", (body, send) => {
      delays.add(body["delay_ms"]);
      return send();
    });
    const [patient, plain] = [await open({ shared: true, retryDelay: { firstMs: 100_000 } }, watched), await open({ shared: true }, watched)];
    const delivery = await next(patient);
    await Promise.all([...delivery].map((record) => delivery.fail(record, "no")));
    await patient.flush();
    const [delay = 0, ...more] = [...delays].map(Number);
    assert.ok(delay > 100_000 && delay <= 150_000 && more.length === 0, [...delays].join());
    const second = await next(plain);
    await second.fail(first(second), "no");
    await plain.flush();
    assert.deepEqual(await counts(), { ready: 2, running: 2, delayed: 3, full: false });
  });

  it("refuses a bad value at its call, and keeps the record", limit, async (test) => {
    const { open, counts } = await setUp(test, 1);
    const worker = await open({ shared: true });
    const delivery = await next(worker);
    const [record, tooLong] = [first(delivery), { delayMs: 25 * HOUR_MS }];
    await rejects(delivery.fail(record, "no", tooLong), "INVALID");
    await rejects(delivery.reject(record, "there is no dead-letter log"), "INVALID");
    assert.throws(() => { delivery.giveBack(record, tooLong); }, { kind: "INVALID" });
    assert.throws(() => { delivery.postpone(record, tooLong); }, { kind: "INVALID" });
    assert.throws(() => { delivery.setState("é".repeat(2049)); }, { kind: "INVALID" });
    assert.equal(await delivery.fail(record, "no", { delayMs: 24 * HOUR_MS }), "returned");
    await worker.flush();
    assert.equal((await counts()).delayed, 1);
  });

  for (const shared of [false, true]) {
    const mode = shared ? "shared" : "ordered";

    it(`${mode}: postpones a job without an attempt, and rejects it in its first`, limit, async (test) => {
      const { other, open, others } = await setUp(test, 1);
      const worker = await open({ shared, deadLetter: { log: other, attempts: 5 } });
      (await next(worker)).postpone(undefined, { delayMs: 1 });
      const again = await next(worker);
      assert.deepEqual(attempts(again), [[0, 1]]);
      assert.deepEqual([await again.reject(first(again), "never"), await others()], ["moved", ["0"]]);
    });

    it(`${mode}: fails a job at its time limit, and appends no late result`, limit, async (test) => {
      const { other, open, others } = await setUp(test, 2);
      const timedOut: number[] = [];
      const onJobTimeout = ({ offset }: DeliveredRecord): number => timedOut.push(offset);
      const worker = await open({ shared, jobTimeoutMs: 50, retryDelay: { firstMs: 1, longestMs: 1 }, onJobTimeout });
      const delivery = await next(worker);
      for (const record of delivery) {
        if (record.offset === 0) {
          await aborted(delivery.signal(record));
          await rejects(delivery.append([{ log: other, records: "late" }]), "CLAIM_LOST");
          assert.equal(await delivery.fail(record, "aborted"), "returned");
        } else {
          // Its own time has only just begun.
          await delivery.append([{ log: other, records: "1" }]);
        }
      }
      assert.deepEqual([timedOut, await others()], [[0], shared ? ["1"] : []]);
      const again = await next(worker);
      assert.deepEqual(attempts(again), shared ? [[0, 2]] : [[0, 2], [1, 1]]);
      again.done();
      await (shared ? worker.flush() : rejects(worker.flush(), "CLAIM_LOST"));
    });
  }

  it("limits the time of a topic's job only once the program has it", limit, async (test) => {
    await quorate.putTopic("timed-jobs", { partitions: 2 });
    await Promise.all(["timed-jobs", "timed-jobs/1"].map((log) => quorate.append(log, "job")));
    const timedOut: unknown[] = [];
    const options = { jobTimeoutMs: 50, retryDelay: { firstMs: HOUR_MS, longestMs: HOUR_MS } };
    const worker = await quorate.consumeTopic("timed-jobs", "c", { ...options, onJobTimeout: (record) => timedOut.push(record) });
    test.after(() => worker.close());
    const claimed = async (log: string) => (await quorate.cursors(log, { partition: 0 }))[0]?.claims.some(({ leaseLeftMs }) => leaseLeftMs > 1000);
    await until("both partitions are claimed", async () => (await claimed("timed-jobs")) === true && (await claimed("timed-jobs/1")) === true);
    for (const count of [1, 2]) {
      const delivery = await next(worker);
      await until("the claim is lost", () => delivery.lost);
      assert.equal(timedOut.length, count);
    }
  });

  it("gives idle workers only the jobs that a slow program can't have begun", limit, async (test) => {
    const { other, open, others, counts } = await setUp(test, 15);
    const slowLine = new AbortController();
    test.after(() => { slowLine.abort(); });
    const held = intercepting("/appends", (_, send) => aborted(slowLine.signal).then(send));
    const workers: Worker[] = [];
    const deliver = async (network = fetch, options: WorkerOptions = {}): Promise<Delivery> => {
      const worker = await open({ shared: true, ...options }, network);
      workers.push(worker);
      return next(worker);
    };
    // It has the first three jobs, and begins last. So when it gives jobs back, the others have had their second too.
    const stepwise = await open({ shared: true });

    await deliver();
    attempts(await deliver());
    first(await deliver());
    const appending = await deliver(held, { jobTimeoutMs: 50 });
    appending[Symbol.iterator]().next();
    const appended = appending.append([{ log: other, records: "all three" }]);

    const [delivery, idle] = [await next(stepwise), next(await open({ shared: true }))];
    const results: string[] = [];
    for (const { value } of delivery) {
      assert.deepEqual(attempts(await idle), [[1, 1], [2, 1]]);
      results.push(String(value));
    }
    await delivery.append([{ log: other, records: results }]);
    await Promise.all(workers.map((worker) => worker.flush()));
    assert.deepEqual(await counts(), { ready: 0, running: 14, delayed: 0, full: false });
    slowLine.abort();
    await appended;
    assert.deepEqual(await others(), ["0", "all three"]);
  });

  it("gives the rest back after a job that blocks the event loop", limit, async (test) => {
    const worker = await (await setUp(test, 3)).open({ shared: true });
    const delivery = await next(worker);
    const later = performance.now() + 1000;
    for (const record of delivery) {
      test.mock.method(performance, "now", () => later);
      delivery.done(record);
    }
    test.mock.restoreAll();
    assert.deepEqual(attempts(await next(worker)), [[1, 1], [2, 1]]);
  });

  it("reports a full cursor once, until it has handed out new records", limit, async (test) => {
    const { log, open } = await setUp(test, 1);
    let reports = 0;
    const full = { full: true, claim: null, handed: [], records: [] };
    // The cursor is full before each delivery: of a new record, of its retry, and of another new one.
    const answers = [full, full, {}, full, {}, full];
    const worker = await open({ shared: true, onFull: () => reports++ }, claimsWith(() => answers.shift() ?? {}));
    (await next(worker)).giveBack();
    assert.equal(reports, 1);
    const retry = await next(worker);
    assert.equal(reports, 2);
    await quorate.append(log, "new");
    retry.done();
    (await next(worker)).done();
    assert.equal(reports, 2);
  });
}
