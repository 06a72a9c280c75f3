import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";

import { EventSource } from "undici";

import { type NewRecord, Quorate } from "../src/index.js";
import { calls } from "./calls.js";
import { rejects } from "./expect.js";
import { fakeGateway } from "./fake.js";
import { jobs } from "./jobs.js";
import { locks } from "./locks.js";
import { unreliable } from "./network.js";
import { programs } from "./programs.js";
import { queue } from "./queue.js";
import { RealGateway } from "./real.js";
import { schedules } from "./schedules.js";
import { tables } from "./tables.js";
import { topics } from "./topics.js";
import { wholeTopics } from "./whole-topics.js";
import { workers } from "./workers.js";

const binaries = process.env["QUORATE_BIN_DIR"] ?? "";
const real = new RealGateway(binaries);

for (const kind of ["fake", "real"] as const) {
  describe(`with a ${kind} gateway`, { skip: kind === "real" && binaries === "" }, () => {
    const [url, network] = kind === "real" ? [real.url, fetch] : ["http://fake", fakeGateway()];
    const quorate = new Quorate(url, { fetch: network });
    if (kind === "real") {
      before(() => real.start());
      after(() => real.stop());
    }
    if (kind === "real") {
      resumes(quorate, url);
      copies(quorate, url);
      programs(real);
      calls(quorate, url);
      tables(real);
      workers(real);
      jobs(real);
      locks(real);
      queue(real);
      topics(real);
      wholeTopics(real);
      schedules(real);
    }
    suite(quorate, url, network, kind === "real" ? () => real.replaceLeader() : () => Promise.resolve());
  });
}

function copies(quorate: Quorate, url: string): void {
  it("waits for every copy, and names them on request", async () => {
    await quorate.putLog("copies");
    const asked: string[] = [];
    const watched: typeof fetch = (address, request) => {
      asked.push(new URL(address instanceof Request ? address.url : address).search);
      return fetch(address, request);
    };
    const careful = new Quorate(url, { ack: "all", fetch: watched });
    assert.equal((await careful.append("copies", "a")).durableOn, undefined);
    const appended = await careful.append("copies", "b", { ack: "all-applied", receipt: true });
    assert.deepEqual([appended.durableOn, [...new Set(asked)]], [[1, 2, 3], ["?ack=all", "?ack=all-applied&receipt=true"]]);
  });
}

/** As in a web page, which has nothing but the browser's own client. */
function resumes(quorate: Quorate, url: string): void {
  it("is followed by an EventSource, also after the gateway was restarted", async () => {
    const log = await quorate.putLog("events");
    await quorate.append("events", "before");
    const source = new EventSource(`${url}/v1/logs/events/tail`);
    const values: unknown[] = [];
    const opened = new Promise((resolve) => { source.addEventListener("state", resolve, { once: true }); });
    const ended = new Promise<string>((resolve) => {
      source.addEventListener("message", (event) => {
        const { value } = JSON.parse(event.data as string) as { value: string };
        values.push(value);
        if (value === "end") {
          resolve(event.lastEventId);
        }
      });
    });
    await opened;
    // Nothing was received yet, and this is appended while nobody listens.
    await real.endGateway();
    real.append("events", "missed");
    await real.startGateway();
    await quorate.append("events", ["new", "end"]);
    assert.deepEqual([await ended, values], [`4@${log.incarnation}`, ["missed", "new", "end"]]);
    source.close();
  });
}

function suite(quorate: Quorate, url: string, network: typeof fetch, disturb: () => Promise<void>): void {
  it("returns records as they were appended", async () => {
    const log = "{t}/as they were".replaceAll(" ", "-");
    await quorate.putLog(log);
    const bytes = Uint8Array.of(0, 255, 10);
    const records: NewRecord[] = [
      "größer\n",
      bytes,
      { value: "v", key: "k", headers: [{ name: "h", value: bytes }] },
      { key: bytes, deleted: true },
    ];
    const appended = await quorate.append(log, records);
    assert.deepEqual([appended.firstOffset, appended.nextOffset], [0, 4]);
    const page = await quorate.read(log, { position: appended.position, maxStalenessMs: "any" });
    const seen = page.records.map(({ value, key, headers, deleted }) => ({ value, key, headers, deleted }));
    const plain = { key: undefined, headers: [], deleted: false };
    assert.deepEqual(seen, [
      { ...plain, value: "größer\n" },
      { ...plain, value: bytes },
      { value: "v", key: "k", headers: [{ name: "h", value: bytes }], deleted: false },
      { value: "", key: bytes, headers: [], deleted: true },
    ]);
    assert.deepEqual([page.nextOffset, page.endOffset], [4, 4]);
    const names = [];
    for await (const { name } of quorate.logs("{t}/")) {
      names.push(name);
    }
    assert.deepEqual(names, [log]);
  });

  it("appends once and tails once over a bad network", async () => {
    await quorate.putLog("bad");
    const losses = { requests: 0.2, answers: 0.2, pieces: 5 };
    const unlucky = new Quorate(url, { fetch: unreliable(network, losses), timeoutMs: 60_000 });
    const [rounds, calls] = [40, 5];
    const tailed = (async () => {
      const values = [];
      for await (const { offset, value } of unlucky.tail("bad", { from: 0 })) {
        assert.equal(offset, values.length);
        values.push(value);
        if (value === "end") {
          return values;
        }
      }
      return assert.fail("it does not end by itself");
    })();
    const sent: string[] = [];
    for (let round = 0; round < rounds; round++) {
      const values = Array.from({ length: calls }, (_, call) => `${round}.${call}`);
      const appended = await Promise.all(values.map((value) => unlucky.append("bad", [value, `${value}+`])));
      appended.forEach(({ firstOffset }, call) => { assert.equal(firstOffset, sent.length + 2 * call); });
      sent.push(...values.flatMap((value) => [value, `${value}+`]));
      if (round === 20) {
        await disturb();
      }
    }
    await quorate.append("bad", "end");
    assert.deepEqual(await tailed, [...sent, "end"]);
  });

  it("appends under conditions", async () => {
    await quorate.putLog("conditions");
    await quorate.append("conditions", "a", { expectedOffset: 0 });
    const error = await rejects(quorate.append("conditions", "b", { expectedOffset: 0 }), "OFFSET_MISMATCH");
    assert.equal(error.problem.next_offset, 1);
    const again = () => quorate.append("conditions", "c", { idempotencyKey: "mine" });
    assert.equal((await again()).firstOffset, (await again()).firstOffset);
    await rejects(quorate.append("conditions", "d", { idempotencyKey: "mine" }), "SEQUENCE_REUSED");
    assert.equal((await quorate.log("conditions")).next_offset, 2);
  });

  it("fails only the call that is to blame", async () => {
    await rejects(quorate.append("missing", "a"), "LOG_NOT_FOUND");
    await rejects(quorate.append("..", "a"), "INVALID");
    await rejects(quorate.append("missing", []), "INVALID");
    await quorate.putLog("blame");
    const wrong = { value: "b", key: "k".repeat(70_000) };
    const [first, second, third] = ["a", wrong, "c"].map((record) => quorate.append("blame", record));
    await rejects(second as Promise<unknown>, "INVALID");
    assert.deepEqual([(await first)?.firstOffset, (await third)?.firstOffset], [0, 1]);
  });

  it("continues in a log that was created again", async () => {
    for (const value of ["a", "b"]) {
      await quorate.putLog("again");
      await quorate.append("again", "x");
      await quorate.append("again", value);
      assert.equal((await quorate.read("again", { from: 1 })).records[0]?.value, value);
      await quorate.deleteLog("again", (await quorate.log("again")).incarnation);
    }
  });

  it("tails from a stored id, until it is told to end", async () => {
    await quorate.putLog("stored");
    await quorate.append("stored", ["a", "b", "c"]);
    const ids = [];
    for await (const { id } of quorate.tail("stored", { from: 0 })) {
      ids.push(id);
      if (ids.length === 3) {
        break;
      }
    }
    const stop = new AbortController();
    const states: number[] = [];
    const values: unknown[] = [];
    const options = { after: ids[0] ?? "", signal: stop.signal, onState: () => states.push(1) };
    await assert.rejects(async () => {
      for await (const { value } of quorate.tail("stored", options)) {
        values.push(value);
        if (value === "c") {
          stop.abort();
        }
      }
    }, { name: "AbortError" });
    assert.deepEqual([values, states.length], [["b", "c"], 1]);
    const { incarnation } = await quorate.log("stored");
    await quorate.deleteLog("stored", incarnation);
    await quorate.putLog("stored");
    await rejects(quorate.tail("stored", { after: ids[0] ?? "" }).next(), "LOG_RECREATED");
  });
}

it("says what it could not reach", async () => {
  const down: typeof fetch = () => Promise.reject(new TypeError("fetch failed", { cause: new Error("refused") }));
  const quorate = new Quorate("http://fake", { fetch: down, timeoutMs: 200 });
  const error = await rejects(quorate.append("l", "a"), "UNAVAILABLE", "UNKNOWN");
  assert.equal(error.message, "the gateway can't be reached: refused");
  await rejects(quorate.read("l"), "UNAVAILABLE");
  await rejects(quorate.tail("l").next(), "UNAVAILABLE");
  await rejects(quorate.deleteLog("l"), "UNAVAILABLE", "UNKNOWN");
});
