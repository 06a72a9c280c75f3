import assert from "node:assert/strict";
import { it } from "node:test";

import { Quorate } from "../src/index.js";

const READ_ONLY = { status: 409, title: "Conflict", detail: "a copy", kind: "READ_ONLY", effect: "NONE", retryable: false };

/** A client of the gateways `eu` and `us`, and its requests. `refuse` returns or throws a gateway's refusal. */
function twoSites(refuse: (url: string) => object | undefined): { quorate: Quorate; sent: Request[] } {
  const sent: Request[] = [];
  const quorate = new Quorate("http://eu", {
    token: "first",
    otherGateways: [{ url: "http://us", token: "second" }],
    fetch: (url, options) => {
      const request = new Request(url, options);
      sent.push(request);
      const problem = refuse(request.url);
      return Promise.resolve(Response.json(problem ?? { first_offset: 0, next_offset: 1 }, { status: problem ? 409 : 200 }));
    },
  });
  return { quorate, sent };
}

const hosts = (sent: Request[]): string[] => sent.map(({ url }) => new URL(url).host);

it("repeats an append at the site that writes its log, and leaves other logs where they are", async () => {
  const { quorate, sent } = twoSites((url) => (url.startsWith("http://eu/v1/logs/linked") ? READ_ONLY : undefined));
  for (const log of ["linked", "linked", "local"]) {
    await quorate.append(log, "a");
  }
  assert.deepEqual(hosts(sent), ["eu", "us", "us", "eu"]);
  const [refused, repeated] = sent.map(({ headers }) => Object.fromEntries(headers));
  assert.deepEqual(repeated, { ...refused, authorization: "Bearer second" });
});

it("leaves a gateway that is down for all logs, also with a call that can't be repeated", async () => {
  const { quorate, sent } = twoSites((url) => {
    if (url.startsWith("http://eu/")) {
      throw new TypeError("fetch failed", { cause: Object.assign(new Error("refused"), { code: "ECONNREFUSED" }) });
    }
    return undefined;
  });
  await quorate.deleteLog("one");
  await quorate.append("other", "a");
  assert.deepEqual(hosts(sent), ["eu", "us", "us"]);
});
