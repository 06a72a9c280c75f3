import assert from "node:assert/strict";
import { it, type TestContext } from "node:test";

import { type Lock, type LockOptions, Quorate, QuorateError } from "../src/index.js";
import { rejects, until } from "./expect.js";
import { intercepting } from "./network.js";
import type { RealGateway } from "./real.js";

const limit = { timeout: 120_000 };

/** Locks with a real gateway. The conformance tests show that they exclude `quorate lock`. */
export function locks(real: RealGateway): void {
  const quorate = new Quorate(real.url);
  const through = (network: typeof fetch): Quorate => new Quorate(real.url, { fetch: network });

  async function hold(test: TestContext, name: string, options: LockOptions = {}, client = quorate): Promise<Lock> {
    const lock = await client.lock(name, options);
    test.after(() => lock.release());
    return lock;
  }

  it("gives a lock to one holder at a time, with rising tokens", limit, async (test) => {
    const began = Date.now();
    const lock = await hold(test, "turns", { holder: "me" });
    const { claims, state } = await quorate.cursor("_locks/turns", "lock");
    assert.deepEqual([claims.map(({ worker }) => worker), state], [["me"], `{"token":${lock.token},"lease_ms":30000}`]);
    const waiter = hold(test, "turns");
    assert.deepEqual([await quorate.tryLock("turns"), await quorate.tryLock("turns", { waitMs: 50 })], [undefined, undefined]);
    await lock.release();
    const second = await waiter;
    assert.ok(began < lock.token && lock.token < second.token && !lock.signal.aborted);
    await second.release();
    assert.equal((await quorate.cursor("_locks/turns", "lock")).state, "");
  });

  it("tells an evicted holder, and refuses its appends", limit, async (test) => {
    await quorate.putLog("{evicted}/out");
    const lock = await hold(test, "{evicted}", { leaseMs: 5000 });
    const append = () => quorate.appendMulti([{ log: "{evicted}/out", records: "v" }], { acknowledgements: [lock.acknowledgement] });
    await append();
    const { signal } = lock;
    await quorate.moveCursor("_locks/{evicted}", "lock", "oldest");
    await rejects(append(), "CLAIM_LOST");
    await until("the holder is told", () => signal.aborted);
    assert.ok(signal.reason instanceof QuorateError);
    assert.deepEqual([signal.reason.kind, signal.reason.problem.status], ["CLAIM_LOST", 409]);
  });

  it("renews a lock next to a request that hangs, and loses it after 70% of a lease without an answer", limit, async (test) => {
    const start = Date.now();
    let [elapsed, answered, isDown] = [0, 0, false];
    test.mock.method(Date, "now", () => start + elapsed);
    test.mock.method(performance, "now", () => 0);
    let hung: AbortSignal | undefined;
    let overlapped: boolean | undefined;
    const network = intercepting("/acknowledgements", async (body, send, signal) => {
      if (elapsed === 0 || body["release"] === true) {
        return send();
      }
      overlapped ??= hung && !hung.aborted;
      if (hung === undefined || isDown) {
        hung = signal;
        return new Promise<never>(() => undefined);
      }
      const answer = await send();
      answered++;
      return answer;
    });
    const lock = await hold(test, "renewed", { leaseMs: 1000 }, through(network));
    const { signal } = lock;
    elapsed = 600;
    await until("it is renewed", () => answered > 2);
    [elapsed, isDown] = [600 + 699, true];
    assert.deepEqual([overlapped, lock.signal.aborted], [true, false]);
    elapsed = 600 + 701;
    await until("it is lost", () => signal.aborted);
  });

  it("knows at once that a lock was lost while the event loop was blocked", limit, async (test) => {
    const lock = await hold(test, "blocked");
    const later = performance.now() + 21_001;
    test.mock.method(performance, "now", () => later);
    assert.throws(() => { lock.signal.throwIfAborted(); }, { kind: "CLAIM_LOST" });
  });

  it("leaves a lock free if its request is aborted before the answer", limit, async () => {
    const stop = new AbortController();
    const network = intercepting("/claims", async (_, send) => {
      const answer = await send();
      // The first request finds no log.
      if (answer.ok) {
        stop.abort();
      }
      return answer;
    });
    await assert.rejects(through(network).lock("aborted", { signal: stop.signal }), { name: "AbortError" });
    assert.deepEqual((await quorate.cursor("_locks/aborted", "lock")).claims, []);
  });

  it("waits out the lease of a holder whose claim was dropped", limit, async () => {
    const log = "_locks/dropped";
    await quorate.putLog(log);
    const claim = (await quorate.claim(log, "lock", { create: {} })).claim ?? assert.fail();
    await quorate.acknowledge(log, "lock", { claim, release: true, state: '{"token":7,"lease_ms":600000}' });
    assert.equal(await quorate.tryLock("dropped"), undefined);
  });
}
