import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, it } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

import { Quorate } from "../src/index.js";
import { rejects } from "./expect.js";
import { fakeGateway } from "./fake.js";

const timeoutMs = 200;
/** Much longer than any of these calls, and shorter than the client's own limits for an attempt and for silence. */
const limit = { timeout: 10_000 };

/** It never answers, or for the log `half` never finishes its answer. */
const silent = createServer((request, response) => {
  if (request.url?.includes("/half") === true) {
    response.write("[");
  }
});
const url = (): string => `http://127.0.0.1:${(silent.address() as AddressInfo).port}`;
before(() => new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve)));
after(() => {
  silent.close();
  silent.closeAllConnections();
});

it("times out on a silent gateway, also with a signal and while garbage is collected", limit, async (test) => {
  setFlagsFromString("--expose-gc");
  const collecting = setInterval(runInNewContext("gc") as () => void, 50);
  test.after(() => { clearInterval(collecting); });
  const quorate = new Quorate(url(), { timeoutMs });
  const { signal } = new AbortController();
  await Promise.all([
    rejects(quorate.read("l", { signal }), "DEADLINE"),
    rejects(quorate.read("half", { signal }), "DEADLINE"),
    rejects(quorate.tail("l", { signal }).next(), "DEADLINE"),
    rejects(quorate.tail("half", { signal }).next(), "DEADLINE"),
    rejects(quorate.append("l", "v", { signal }), "DEADLINE", "UNKNOWN"),
    rejects(quorate.consume("l", "c", { signal }), "DEADLINE", "UNKNOWN"),
  ]);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

it("times out when the program's token or fetch function hangs", limit, async () => {
  const hang = (): Promise<never> => new Promise(() => undefined);
  for (const options of [{ token: hang }, { fetch: hang }]) {
    const quorate = new Quorate(url(), { ...options, timeoutMs });
    await Promise.all([rejects(quorate.read("l"), "DEADLINE"), rejects(quorate.tail("l").next(), "DEADLINE")]);
  }
});

it("times out appends that wait in the queue of a silent gateway", limit, async () => {
  const quorate = new Quorate(url(), { timeoutMs });
  // Each needs a request of its own, so one after the other they would take 20 seconds.
  const records = Array.from({ length: 5001 }, () => "");
  const results = await Promise.allSettled(Array.from({ length: 100 }, () => quorate.append("l", records)));
  assert.deepEqual(new Set(results.map(({ status }) => status)), new Set(["rejected"]));
});

it("does not time out a long queue while its requests succeed", async (test) => {
  const gateway = fakeGateway();
  let now = 0;
  test.mock.method(Date, "now", () => now);
  const slow: typeof fetch = (...request) => {
    now += 20_000;
    return gateway(...request);
  };
  const quorate = new Quorate("http://fake", { fetch: slow });
  await quorate.putLog("l");
  const records = Array.from({ length: 5001 }, () => "");
  const appended = await Promise.all([1, 2, 3, 4].map(() => quorate.append("l", records)));
  assert.equal(appended.at(-1)?.nextOffset, 4 * 5001);
});
