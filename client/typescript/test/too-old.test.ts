import assert from "node:assert/strict";
import { it } from "node:test";

import { Quorate } from "../src/index.js";

const refusal = { kind: "UNSUPPORTED", message: /finish the cluster's upgrade first/ };

const answering = (body: object): Quorate => new Quorate("http://scripted", { fetch: () => Promise.resolve(Response.json(body)) });

it("refuses a gateway that sends a page of rows instead of all", async () => {
  const quorate = answering({ rows: [{ key: "a", offset: 0, timestamp_ms: 1 }], next_page: "more" });
  await assert.rejects(quorate.table("t").scan().next(), refusal);
});

it("takes no claim and no lock from a gateway or a cluster that is too old", async () => {
  for (const takes_untried of [undefined, false]) {
    const quorate = answering({ claim: 1, incarnation: "7", records: [], handed: [], takes_untried });
    await assert.rejects(quorate.claim("l", "c"), { ...refusal, effect: "APPLIED" });
    await assert.rejects(quorate.lock("a"), refusal);
  }
});
