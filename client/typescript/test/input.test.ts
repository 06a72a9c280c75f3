import assert from "node:assert/strict";
import { it } from "node:test";
import { runInNewContext } from "node:vm";

import { Quorate, withKey } from "../src/index.js";
import { rejects } from "./expect.js";
import { fakeGateway } from "./fake.js";

/** Passes what only JavaScript, or data from elsewhere, would allow. */
const untyped = (value: unknown): never => value as never;

it("refuses unknown fields and what JSON would lose, before it sends anything", async () => {
  let sent = 0;
  const quorate = new Quorate("http://fake", { timeoutMs: 1, fetch: () => Promise.reject(new Error(String(++sent))) });
  const append = (record: unknown) => () => quorate.append("l", [untyped(record)]);
  const typo = untyped({ tpyo: 1 });
  const cases: [() => unknown, RegExp][] = [
    [append({ sensor: "t1", value: "21.5", unit: "C" }), /"sensor", "unit" in a record.*value: document/],
    [append({ id: 7, value: "v" }), /"id"/],
    [append({ value: "v", headers: [{ name: "a", value: "b", tpyo: 1 }] }), /"tpyo" in a header/],
    [append({ value: "v", headers: { retries: 3 } }), /header "retries" must be a string/],
    [append({ value: "v", headers: new Set() }), /not Set/],
    [append({ key: "k", value: "v", deleted: true }), /can't have a value/],
    [append({ key: "k", value: "v", deleted: "true" }), /must be a boolean/],
    [append({ key: "k", value: null }), /has no value/],
    [append({ value: new ArrayBuffer(2) }), /ArrayBuffer/],
    [append({ value: { tags: new Set(["a"]) } }), /"tags" is Set/],
    [append({ value: { price: NaN } }), /"price" is NaN/],
    [append({ value: { id: 1n } }), /BigInt/],
    [append(null), /not Null/],
    [append(["nested"]), /not Array/],
    [() => withKey({ id: 2 ** 53 }, "id"), /too large/],
    [() => new Quorate("localhost:7180"), /needs a scheme/],
    [() => withKey({ id: 1 }, "customer"), /no field "customer"/],
    [() => withKey({ customer: { id: 1 } }, "customer"), /a string or a number/],
    [() => quorate.append("l", "v", untyped({ expected_offset: 1 })), /did you mean expectedOffset/],
    [() => quorate.append(untyped(undefined), "v"), /name of a log must be a string/],
    [() => quorate.updateRetention("l", { maxRecords: NaN }), /"max_records" is NaN/],
    [() => quorate.read("l", { since: new Date("never") }), /invalid Date/],
    [() => quorate.read("l", untyped(5)), /must be an object/],
    [() => quorate.moveCursor("l", "c", untyped(undefined)), /"oldest", "end" or an offset/],
    [() => quorate.consume("l", "c", { leaseMs: 0 }), /leaseMs/],
    [() => quorate.consume("l", "c", { shared: untyped("true") }), /shared must be a boolean/],
    [() => quorate.consume("l", "c", { jobTimeoutMs: 0 }), /jobTimeoutMs/],
    [() => quorate.consume("l", "c", { retryDelay: { longestMs: 86_400_001 } }), /24 hours/],
    [() => quorate.consume("l", "c", { retryDelay: { firstMs: 2, longestMs: 1 } }), /longer than the longest/],
    [() => quorate.consumeTopic("l", "c", { retryDelay: { firstMs: 0 } }), /grow from zero/],
    [() => quorate.lock(untyped(undefined)), /name of a lock/],
    [() => quorate.lock("l", { leaseMs: 86_400_001 }), /leaseMs/],
    [() => quorate.tryLock("l", { waitMs: NaN }), /waitMs/],
    [() => new Quorate("http://fake", { timeoutMs: NaN }), /timeoutMs/],
    ...[
      () => new Quorate("http://fake", typo),
      () => quorate.producer("l", typo),
      () => quorate.read("l", typo),
      () => quorate.tail("l", typo),
      () => quorate.putLog("l", typo),
      () => quorate.putLog("l", { retention: typo }),
      () => quorate.updateRetention("l", typo),
      () => quorate.fence("l", typo),
      () => quorate.trim("l", 1, typo),
      () => quorate.appendMulti([typo]),
      () => quorate.appendMulti([{ log: "l", records: typo }]),
      () => quorate.appendMulti([{ log: "l", records: "v" }], typo),
      () => quorate.appendMulti([{ log: "l", records: "v" }], { acknowledgements: [typo] }),
      () => quorate.putCursor("l", "c", typo),
      () => quorate.putCursor("l", "c", { hold: typo }),
      () => quorate.claim("l", "c", typo),
      () => quorate.claim("l", "c", { create: typo }),
      () => quorate.claim("l", "c", { deadLetter: typo }),
      () => quorate.acknowledge("l", "c", typo),
      () => quorate.acknowledge("l", "c", { claim: 1, done: [typo] }),
      () => quorate.consume("l", "c", typo),
      () => quorate.consume("l", "c", { deadLetter: typo }),
      () => quorate.consume("l", "c", { retryDelay: typo }),
      () => quorate.lock("l", typo),
      () => quorate.tryLock("l", typo),
    ].map((call): [() => unknown, RegExp] => [call, /unknown field "tpyo"/]),
  ];
  for (const [call, expected] of cases) {
    assert.match((await rejects(Promise.resolve().then(call), "INVALID")).message, expected);
  }
  assert.equal(sent, 0);
});

it("appends JSON values, header maps, keys from a field, and records that were read", async () => {
  const quorate = new Quorate("http://fake", { fetch: fakeGateway() });
  await quorate.putLog("l");
  await quorate.append("l", [
    { key: "k", value: { id: 1, at: new Date(0) }, headers: { a: "b" } },
    { value: [1, null], headers: new Map([["c", "d"]]) },
    { value: 0 },
    { value: false },
    { value: runInNewContext("Uint8Array.of(255)") as Uint8Array },
    withKey({ customer: { id: 7 } }, "customer.id"),
  ]);
  const expected = [
    ["k", '{"id":1,"at":"1970-01-01T00:00:00.000Z"}', [{ name: "a", value: "b" }]],
    [undefined, "[1,null]", [{ name: "c", value: "d" }]],
    [undefined, "0", []],
    [undefined, "false", []],
    [undefined, Uint8Array.of(255), []],
    ["7", '{"customer":{"id":7}}', []],
  ];
  await quorate.append("l", (await quorate.read("l")).records);
  const { records } = await quorate.read("l");
  assert.deepEqual(records.map(({ key, value, headers }) => [key, value, headers]), [...expected, ...expected]);
});

it("appends a record that was read, even if its timestamp is too large for a safe integer", async () => {
  // Nanoseconds by mistake, and the limits of 64 bits.
  const stored = ["1700000000123000000", "9223372036854775807", "-9223372036854775808"];
  const page = stored.map((time, offset) => `{"offset":${offset},"timestamp_ms":1,"value":"v","record_timestamp_ms":${time}}`);
  let sent = "";
  const gateway: typeof fetch = async (url, request) => {
    if (request?.method !== "POST") {
      return new Response(`[${page.join()}]`);
    }
    sent = await new Request(url, request).text();
    return Response.json({ first_offset: 3, next_offset: 6, timestamp_ms: 2, deduplicated: false });
  };
  const quorate = new Quorate("http://fake", { fetch: gateway });
  await quorate.append("l", (await quorate.read("l")).records);
  const times = Array.from(sent.matchAll(/"record_timestamp_ms":([^,}]+)/g), (match) => match[1]);
  assert.deepEqual(times, ["1700000000123000000", "9223372036854775000", "-9223372036854775000"]);
  await rejects(quorate.append("l", { value: "v", recordTimestampMs: 2 ** 53 }), "INVALID");
});

it("tells the gateway that it is not a web page", async () => {
  let header: string | null = null;
  const watched: typeof fetch = (_, request) => {
    header = new Headers(request?.headers).get("Sec-Quorate-Client");
    return Promise.resolve(Response.json([]));
  };
  await new Quorate("http://fake", { fetch: watched }).read("l");
  assert.equal(header, "typescript");
});
