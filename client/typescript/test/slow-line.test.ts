import assert from "node:assert/strict";
import { it } from "node:test";

import { sleep } from "../src/http.js";
import { Quorate } from "../src/index.js";
import { fakeGateway } from "./fake.js";

it("gives a large request more time after an attempt has timed out", async (test) => {
  const gateway = fakeGateway();
  await new Quorate("http://127.0.0.1:1", { fetch: gateway }).putLog("l");
  test.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  let uploads = 0;
  const slow: typeof fetch = async (url, request) => {
    if (request?.method === "POST") {
      uploads++;
      await sleep(20_000, request.signal ?? undefined);
    }
    return gateway(url, request);
  };
  const passTime = async (): Promise<void> => {
    for (let second = 0; second < 200; second++) {
      await new Promise((resolve) => setImmediate(resolve));
      test.mock.timers.tick(1_000);
    }
  };
  const quorate = new Quorate("http://127.0.0.1:1", { fetch: slow, timeoutMs: 100_000 });
  await Promise.all([quorate.append("l", "x".repeat(900_000)), passTime()]);
  assert.equal(uploads, 2);
});
