import assert from "node:assert/strict";
import { it } from "node:test";

import { ClaimSize } from "../src/claim-size.js";
import type { Missed } from "../src/index.js";
import { MissedRecords } from "../src/missed.js";
import { delayAfter } from "../src/retry-delay.js";

/** The sizes after each of `claims` full claims. */
function sizes(size: ClaimSize, claims: number, ms: (records: number) => number): number[] {
  return Array.from({ length: claims }, () => {
    size.worked(size.size, ms(size.size));
    return size.size;
  });
}

it("grows claims of fast records, and starts small again after an empty claim", () => {
  const size = new ClaimSize();
  assert.deepEqual(sizes(size, 5, (records) => records / 100), [8, 64, 512, 1000, 1000]);
  size.idle();
  assert.equal(size.size, 1);
});

it("claims slow records one at a time, after one probe", () => {
  assert.deepEqual(sizes(new ClaimSize(), 4, (records) => 1000 * records), [2, 1, 1, 1]);
});

it("grows claims that have a fixed cost, until the records become slow", () => {
  const size = new ClaimSize();
  assert.deepEqual(sizes(size, 12, () => 1000).slice(-5), [256, 512, 1000, 1000, 1000]);
  assert.deepEqual(sizes(size, 1, (records) => 1000 * records), [1]);
});

it("doubles retry delays, and keeps them within their limits", () => {
  const seconds = (jitter: number): number[] =>
    [1, 2, 3, 4, 5, 2 ** 32].map((attempts) => delayAfter({ firstMs: 2000, longestMs: 30_000 }, attempts, jitter) / 1000);
  assert.deepEqual([seconds(0), seconds(1)], [[2, 4, 8, 16, 20, 20], [3, 6, 12, 24, 30, 30]]);
  assert.deepEqual([delayAfter({}, 1, 0), delayAfter({}, 99, 1)], [1000, 300_000]);
  assert.deepEqual([0, 7].map((ms) => delayAfter({ firstMs: ms, longestMs: ms }, 9999, 0.7)), [0, 7]);
});

it("reports missed records once, although claims repeat them", () => {
  const of = (fromOffset: number, toOffset: number, records: number): Missed => ({ fromOffset, toOffset, records });
  const reported: Missed[] = [];
  const missed = new MissedRecords((one) => reported.push(one));
  missed.skipped(2, 5);
  [of(2, 5, 3), of(2, 5, 3), of(2, 7, 5), null, of(0, 20, 4), of(0, 20, 6)].forEach((all) => { missed.claimed(all); });
  assert.deepEqual(reported, [of(2, 5, 3), of(5, 7, 2), of(0, 20, 4), of(0, 20, 2)]);
});
