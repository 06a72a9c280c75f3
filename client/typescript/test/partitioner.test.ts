import assert from "node:assert/strict";
import { it } from "node:test";

import { partitionFor } from "../src/index.js";

it("maps keys to the partitions that Kafka's Java client computes", () => {
  const expected = { "": 6681, "a": 2524, "21": 1340, "abc": 107, "four": 654, "customer-7": 3111, "é": 1271, "größé€": 9539 };
  for (const [key, partition] of Object.entries(expected)) {
    assert.equal(partitionFor(key, 10_000), partition, key);
    assert.equal(partitionFor(Buffer.from(key), 10_000), partition, key);
  }
});
