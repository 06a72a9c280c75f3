import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";

import { QuorateError } from "../src/index.js";

/** Asserts that a call fails with this kind and effect, and returns the error. */
export async function rejects(work: Promise<unknown>, kind: string, effect = "NONE"): Promise<QuorateError> {
  const error: unknown = await work.then(
    () => undefined,
    (error: unknown) => error,
  );
  assert.ok(error instanceof QuorateError, `expected ${kind}, got ${String(error)}`);
  assert.deepEqual([error.kind, error.effect], [kind, effect], error.message);
  return error;
}

/** The first items, by default all of them. */
export async function collect<T>(items: AsyncIterable<T>, count = Infinity): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) {
    if (all.push(item) === count) {
      break;
    }
  }
  return all;
}

/** Waits for a condition, for at most two minutes. */
export async function until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const deadline = Date.now() + 120_000;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out waiting until ${what}`);
    await setTimeout(20);
  }
}
