import assert from "node:assert/strict";
import { it } from "node:test";

import { partitionFor, Quorate } from "../src/index.js";
import { collect, rejects, until } from "./expect.js";
import type { RealGateway } from "./real.js";

const LATER = new Date("2100-01-01T00:00:00Z");

/** Scheduled records, with a real gateway. */
export function schedules(real: RealGateway): void {
  const quorate = new Quorate(real.url);
  const limit = { timeout: 180_000 };

  it("lists, replaces and cancels scheduled records, and delivers them unchanged", limit, async () => {
    await quorate.putTopic("reminders", { partitions: 4 });
    const schedule = quorate.schedule("reminders");
    assert.deepEqual([await collect(schedule.list()), await schedule.cancel("none")], [[], false]);
    const id = Uint8Array.of(0xff);
    const record = { key: "ada", value: "final", headers: [{ name: "trace", value: "7f" }], deleted: false as const };
    await schedule.append({ key: "cy", value: "draft" }, { id, at: LATER });
    await schedule.append(record, { id, at: LATER });
    const partition = partitionFor("ada", 4);
    assert.deepEqual(await collect(schedule.list()), [{ id, dueMs: LATER.getTime(), partition, record }]);
    assert.deepEqual([await schedule.cancel(id), await schedule.cancel(id)], [true, false]);

    const drawn = await schedule.append(record, { afterMs: 0.5 });
    const [delivered] = await collect(quorate.tailTopic("reminders", { from: "oldest" }), 1);
    assert.deepEqual(delivered, { ...delivered, ...record, partition, offset: 0 });
    assert.equal(await schedule.cancel(drawn), false);
  });

  it("schedules and cancels exactly once, although the answer is lost", limit, async () => {
    await quorate.putLog("retried-later");
    let beforeLoss: (() => Promise<void>) | undefined;
    const losing: typeof fetch = async (address, request) => {
      const answer = await fetch(address, request);
      if (beforeLoss === undefined) {
        return answer;
      }
      await beforeLoss();
      beforeLoss = undefined;
      throw new TypeError("fetch failed");
    };
    const schedule = new Quorate(real.url, { fetch: losing }).schedule("retried-later");
    const delivered = async (): Promise<number> => (await quorate.log("retried-later")).nextOffset;
    beforeLoss = () => until("the record is delivered", async () => (await delivered()) === 1);
    await schedule.append("once", { afterMs: 0 });
    assert.deepEqual([await collect(schedule.list()), await delivered()], [[], 1]);

    const id = await schedule.append("never", { at: LATER });
    beforeLoss = () => Promise.resolve();
    assert.equal(await schedule.cancel(id), true);
  });

  it("refuses a scheduled record without a valid time or a log", async () => {
    const schedule = quorate.schedule("no-such-log");
    for (const when of [{}, { afterMs: -1 }, { afterMs: NaN }, { afterMs: 1, at: LATER }, { at: new Date(NaN) }, { at: "10m" as never }]) {
      await rejects(schedule.append("v", when), "INVALID");
    }
    await rejects(schedule.append("v", { afterMs: 1 }), "LOG_NOT_FOUND");
  });
}
