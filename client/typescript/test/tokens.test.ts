import assert from "node:assert/strict";
import { it } from "node:test";

import { Quorate, type QuorateError } from "../src/index.js";

const EXPIRED = { status: 401, title: "Unauthorized", detail: "expired", kind: "NOT_AUTHENTICATED", effect: "NONE", retryable: false };

/** A client of a gateway that `answer` plays, and the headers of its requests. */
function scripted(token: string | (() => string), answer: (attempt: number) => Response): { quorate: Quorate; sent: Headers[] } {
  const sent: Headers[] = [];
  const quorate = new Quorate("http://gateway", {
    token,
    fetch: (_, options) => {
      sent.push(new Headers(options?.headers));
      return Promise.resolve(answer(sent.length));
    },
  });
  return { quorate, sent };
}

const shown = (sent: Headers[]): (string | null)[] => sent.map((headers) => headers.get("Authorization"));

it("repeats a refused call only if the program has another token", async () => {
  let token = "\ufefffirst\r\n";
  const { quorate, sent } = scripted(() => token, () => {
    token = "second";
    return Response.json(EXPIRED, { status: 401 });
  });
  await assert.rejects(quorate.deleteLog("l"), { kind: "NOT_AUTHENTICATED", effect: "NONE" });
  assert.deepEqual(shown(sent), ["Bearer first", "Bearer second"]);
});

it("continues a tail with each new token, and ends it when there is none", async () => {
  let token = "token-1";
  const { quorate, sent } = scripted(() => token, (attempt) => {
    token = `token-${Math.min(attempt + 1, 3)}`;
    const record = JSON.stringify({ offset: attempt, value: "a" });
    return new Response(`id: ${attempt}@1\ndata: ${record}\n\nevent: problem\ndata: ${JSON.stringify(EXPIRED)}\n\n`);
  });
  const offsets: number[] = [];
  await assert.rejects(async () => {
    for await (const record of quorate.tail("l")) {
      offsets.push(record.offset);
    }
  }, { kind: "NOT_AUTHENTICATED" });
  assert.deepEqual(offsets, [1, 2, 3]);
  assert.deepEqual(shown(sent), ["Bearer token-1", "Bearer token-2", "Bearer token-3"]);
  assert.deepEqual(sent.map((headers) => headers.get("Last-Event-ID")), [null, "1@1", "2@1"]);
});

it("refuses what can't be a token, without sending or quoting it", async () => {
  for (const [token, why] of [["secret\nsecret", /line break/], ["secret".padEnd(12_289, "A"), /limit is 12288/]] as const) {
    const { quorate, sent } = scripted(token, () => new Response());
    await assert.rejects(quorate.deleteLog("l"), (error: QuorateError) => {
      assert.equal(error.kind, "INVALID");
      assert.match(error.message, why);
      return !error.message.includes("secret");
    });
    assert.equal(sent.length, 0);
  }
});
