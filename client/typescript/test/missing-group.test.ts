import assert from "node:assert/strict";
import { it } from "node:test";

import { Quorate } from "../src/index.js";

it("lists the available logs of all pages, and names the missing groups", async () => {
  const log = (name: string): object => ({ name, retention: null });
  const pages: Record<string, object> = {
    "?prefix=t&allow_partial=true": { logs: [log("ta")], next_page: "ta*2", missing_groups: [2] },
    "?prefix=t&page=ta*2&allow_partial=true": { logs: [log("tc")], next_page: null, missing_groups: [2, 3] },
  };
  const quorate = new Quorate("http://fake", {
    fetch: (input) => Promise.resolve(Response.json(pages[new URL(new Request(input).url).search])),
  });
  const listed = await quorate.availableLogs("t");
  assert.deepEqual(listed.logs.map(({ name }) => name), ["ta", "tc"]);
  assert.deepEqual(listed.missingGroups, [2, 3]);
});

it("keeps the gateway's reason when the last attempt times out", async () => {
  const problem = { status: 503, detail: "the token is not known", kind: "UNAVAILABLE", effect: "NONE", retryable: true };
  const answers = [Response.json(problem, { status: 503, headers: { "Content-Type": "application/problem+json" } })];
  const never = new Promise<Response>(() => undefined);
  const quorate = new Quorate("http://fake", { timeoutMs: 2000, fetch: async () => answers.pop() ?? (await never) });
  await assert.rejects(quorate.log("l"), /the token is not known/);
});
