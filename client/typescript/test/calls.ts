import assert from "node:assert/strict";
import { it } from "node:test";

import { Quorate, type Span } from "../src/index.js";
import { rejects, until } from "./expect.js";

/** Single calls that only a real gateway has. */
export function calls(quorate: Quorate, url: string): void {
  it("takes and returns settings in both spellings, and changes one limit alone", async () => {
    const log = await quorate.putLog("limits", { readLevel: "eventual", retention: { maxRecords: 9, max_bytes: 1 << 20 } });
    assert.deepEqual([log.nextOffset, log.next_offset, log.readLevel], [0, 0, "eventual"]);
    assert.deepEqual([log.retention?.maxBytes, log.retention?.max_records], [1 << 20, 9]);
    for (const change of [{ max_records: 5 }, { maxRecords: 5 }]) {
      const { retention } = await quorate.putLog("limits", { retention: { ...log.retention, ...change } });
      assert.deepEqual([retention?.maxRecords, retention?.maxBytes], [5, 1 << 20]);
    }
    const { retention } = await quorate.updateRetention("limits", { maxBytes: null, trimAcknowledged: true });
    assert.deepEqual([retention?.maxRecords, retention?.maxBytes, retention?.trimAcknowledged], [5, null, true]);
    const kept = await quorate.putLog("limits", { retention: { trimAcknowledged: false } });
    assert.deepEqual([kept.retention?.maxRecords, kept.retention?.trimAcknowledged], [5, undefined]);
    await rejects(quorate.updateRetention("no-limits", { maxRecords: 1 }), "LOG_NOT_FOUND");
  });

  it("appends the largest record as bytes, and as text that JSON would make six times as long", async () => {
    await quorate.putLog("largest");
    const bytes = new Uint8Array(10 << 20).fill(0xff);
    const text = "\u0001".repeat(10 << 20);
    await Promise.all([quorate.append("largest", { value: bytes }), quorate.append("largest", text)]);
    const [first] = (await quorate.read("largest", { from: 0 })).records;
    const [second] = (await quorate.read("largest", { from: 1 })).records;
    assert.ok(first?.value instanceof Uint8Array && Buffer.from(bytes).equals(first.value));
    assert.ok(second?.value === text);
  });

  it("returns receipts from batched appends, and fences a producer", async () => {
    await quorate.putLog("fenced");
    const careful = new Quorate(url, { ack: "all", receipt: true });
    const appended = await Promise.all(["a", "b"].map((value) => careful.append("fenced", value)));
    assert.deepEqual(appended.map(({ firstOffset, durableOn }) => [firstOffset, durableOn]), [[0, [1, 2, 3]], [1, [1, 2, 3]]]);
    const { writerEpoch, nextOffset } = await quorate.fence("fenced", { minEpoch: 7 });
    assert.ok(writerEpoch >= 7 && nextOffset === 2);
    const producer = quorate.producer("fenced", { writerEpoch, ack: "all", receipt: true });
    assert.deepEqual((await producer.append("c")).durableOn, [1, 2, 3]);
    const newer = await quorate.fence("fenced");
    assert.equal((await rejects(producer.append("d"), "FENCED")).problem.writerEpoch, newer.writerEpoch);
  });

  it("gives each append its own bookmark, and reads up to one", async () => {
    const { incarnation } = await quorate.putLog("marks");
    const appended = await Promise.all(["a", "b"].map((value) => quorate.append("marks", value)));
    const [part] = await quorate.appendMulti([{ log: "marks", records: "c" }]);
    const bookmark = `${incarnation}:3`;
    assert.deepEqual([...appended, part].map((one) => one?.bookmark), [`${incarnation}:1`, `${incarnation}:2`, bookmark]);
    const required = { bookmark, maxStalenessMs: "any" } as const;
    const page = await quorate.read("marks", required);
    assert.deepEqual([page.records.length, page.bookmark], [3, bookmark]);
    const { nextOffset, mirror, partial } = await quorate.log("marks", required);
    assert.deepEqual([nextOffset, mirror, partial], [3, null, false]);
    const tail = quorate.tail("marks", { ...required, last: 1 });
    assert.equal((await tail.next()).value?.value, "c");
    await tail.return();
    await rejects(quorate.read("marks", { bookmark: "3" }), "INVALID");
  });

  it("reads from a time, and past trimmed records", async () => {
    await quorate.putLog("times");
    const { timestampMs } = await quorate.append("times", ["a", "b"]);
    await until("the clock has advanced", () => Date.now() > timestampMs + 1);
    const since = new Date((await quorate.append("times", "c")).timestampMs);
    assert.equal((await quorate.read("times", { since })).records[0]?.value, "c");
    assert.equal((await quorate.read("times", { since: "10m" })).records[0]?.value, "a");
    assert.deepEqual(await quorate.trim("times", 1), { startOffset: 1 });
    const from = { from: 0, maxStalenessMs: 0 };
    await rejects(quorate.read("times", from), "TRIMMED");
    assert.equal((await quorate.read("times", { ...from, onTrimmed: "skip" })).records[0]?.value, "b");
    const gaps: Span[] = [];
    const tail = quorate.tail("times", { ...from, onTrimmed: "skip", onGap: (gap) => gaps.push(gap) });
    assert.deepEqual([(await tail.next()).value?.value, gaps], ["b", [{ fromOffset: 0, toOffset: 1 }]]);
    await tail.return();
  });

  it("claims, acknowledges and manages cursors", async () => {
    const [log, out] = ["{plain}/in", "{plain}/out"];
    await Promise.all([quorate.putLog(log), quorate.putLog(out)]);
    await quorate.append(log, ["a", "b", "c"]);
    await rejects(quorate.claim(log, "c"), "CURSOR_NOT_FOUND");
    await rejects(quorate.moveCursor(log, "c", "end"), "CURSOR_NOT_FOUND");
    const claimed = await quorate.claim(log, "c", { create: { mode: "shared" }, maxRecords: 3, worker: "me" });
    const claim = claimed.claim ?? assert.fail("no claim");
    assert.deepEqual(claimed.handed, [{ fromOffset: 0, toOffset: 3, deliveries: 1 }]);
    assert.deepEqual(claimed.records.map(({ value, deliveries }) => [value, deliveries]), [["a", 1], ["b", 1], ["c", 1]]);
    assert.deepEqual(await quorate.acknowledge(log, "c", { claim, done: [0], state: "größer" }), { cursorOffset: 1 });
    const acknowledgements = [{ log, cursor: "c", claim, done: [{ fromOffset: 1, toOffset: 2 }] }];
    const append = () => quorate.appendMulti([{ log: out, records: "B" }], { acknowledgements });
    assert.equal((await append())[0]?.firstOffset, 0);
    await rejects(append(), "ALREADY_ACKNOWLEDGED", "APPLIED");
    const shown = (await quorate.cursors(log)).map((one) => [one.name, one.behindRecords, one.state, one.claims[0]?.worker]);
    assert.deepEqual(shown, [["c", 1, "größer", "me"]]);
    assert.equal((await quorate.putCursor(log, "c", { mode: "shared", hold: { maxBytes: 99 } })).hold?.maxBytes, 99);
    assert.equal((await quorate.moveCursor(log, "c", "end")).offset, 3);
    await rejects(quorate.acknowledge(log, "c", { claim, done: [2] }), "CLAIM_LOST");
    await quorate.deleteCursor(log, "c");
    await rejects(quorate.cursor(log, "c"), "CURSOR_NOT_FOUND");
  });

  it("repeats an atomic append by its key, and continues in a log that was created again", async () => {
    const parts = ["{multi}/a", "{multi}/b"].map((log) => ({ log, records: "v" }));
    const offsets = async (options = {}) => (await quorate.appendMulti(parts, options)).map((part) => part.firstOffset);
    await Promise.all(parts.map(({ log }) => quorate.putLog(log)));
    assert.deepEqual([await offsets({ idempotencyKey: "k" }), await offsets({ idempotencyKey: "k" })], [[0, 0], [0, 0]]);
    assert.deepEqual(await offsets(), [1, 1]);
    await quorate.deleteLog("{multi}/b");
    await quorate.putLog("{multi}/b");
    assert.deepEqual(await offsets(), [2, 0]);
  });
}
