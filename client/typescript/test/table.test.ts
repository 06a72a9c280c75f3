// What a real gateway can't be made to do on cue: delay its stream, break it within a scan, or let time pass.
import assert from "node:assert/strict";
import { it, type TestContext } from "node:test";

import { type Cache, type GetOptions, Quorate, type WriteOptions } from "../src/index.js";
import { rejects, until } from "./expect.js";
import { next } from "./tables.js";

const put = (key: string, offset: number): string =>
  `data: ${JSON.stringify({ key, offset, timestamp_ms: 1, value: `v${offset}` })}\n\n`;
const tailed = (key: string, offset: number): string => `id: ${offset + 1}@7\n${put(key, offset)}`;
const state = (at: number, end = at): string => `event: state\nid: ${at}@7\ndata: {"next_offset":${at},"end_offset":${end}}\n\n`;
const changed = (key: string, offset: number): string => tailed(key, offset) + state(offset + 1);
const reset = (end: number): string => `event: reset\nid: scan:${end}@7\ndata: {}\n\n`;
const synced = (end: number): string => `event: synced\nid: ${end}@7\ndata: {"next_offset":${end},"bookmark":"7:${end}"}\n\n`;

/** A gateway whose events the test writes. Its other answers have no rows, and show the table as `state` says. */
class Scripted {
  state: { incarnation: string; endOffset: number; ageMs?: number } = { incarnation: "7", endOffset: 1 };
  defaultTtlMs: number | null = null;
  /** Runs while an answer is on its way. */
  meanwhile = (): void => undefined;
  /** The Last-Event-ID of each connection. */
  readonly resumed: (string | null)[] = [];
  #stream: ReadableStreamDefaultController<string> | undefined;
  readonly table = new Quorate("http://scripted", {
    fetch: (url, init) => Promise.resolve(this.#answer(new Request(url, init), init?.signal)),
  }).table("t");

  /** `openings`: the first events of each connection. */
  constructor(readonly openings: string[]) {}

  send(events: string): void {
    this.#stream?.enqueue(events);
  }

  disconnect(): void {
    this.#stream?.close();
  }

  #answer({ url, method, headers }: Request, signal?: AbortSignal | null): Response {
    if (url.includes("/changes")) {
      this.resumed.push(headers.get("Last-Event-ID"));
      const body = new ReadableStream<string>({ start: (stream) => { this.#stream = stream; } });
      this.send(this.openings.shift() ?? "");
      return new Response(body.pipeThrough(new TextEncoderStream(), signal ? { signal } : {}));
    }
    // Only lookups prove an age, so that a test decides when that happens.
    const { incarnation, endOffset, ageMs } = this.state;
    const age = method === "GET" || ageMs === undefined ? {} : { "Quorate-Age-Ms": String(ageMs) };
    if (method === "POST") {
      this.meanwhile();
    }
    const state = { "Quorate-Incarnation": incarnation, "Quorate-End-Offset": String(endOffset), ...age };
    return Response.json({ rows: [], table: { default_ttl_ms: this.defaultTtlMs } }, { headers: state });
  }
}

const HOUR = 3_600_000;

/** A cache of one row, and a way to move the system's clock. Hours make the time that the test takes irrelevant. */
async function cached(t: TestContext): Promise<{ gateway: Scripted; cache: Cache; pass: (ms: number) => void }> {
  const gateway = new Scripted([reset(1) + put("a", 0) + synced(1)]);
  const cache = await gateway.table.cached({ prefix: "a" });
  t.after(() => { cache.close(); });
  const now = Date.now.bind(Date);
  let passed = 0;
  t.mock.method(Date, "now", () => now() + passed);
  return { gateway, cache, pass: (ms) => { passed += ms; } };
}

const isLocal = async (cache: Cache, options: GetOptions): Promise<boolean> => (await cache.get("a", options)).local;

it("yields only the differences after another scan, even if that scan is interrupted", async () => {
  const first = reset(3) + put("a", 0) + put("b", 1) + put("c", 2) + synced(3);
  const gateway = new Scripted([first, reset(9) + put("a", 5), reset(9) + put("a", 5) + put("c", 2) + synced(9) + changed("d", 9)]);
  const changes = gateway.table.follow();
  assert.deepEqual(await next(changes, 4), ["put a v0", "put b v1", "put c v2", "synced"]);
  gateway.disconnect();
  assert.deepEqual(await next(changes, 1), ["put a v5"]);
  gateway.disconnect();
  assert.deepEqual(await next(changes, 3), ["delete b", "synced", "put d v9"]);
  assert.deepEqual(gateway.resumed, [null, "3@7", "scan:9@7"]);
  await changes.return();
});

it("answers from a cache only what it can check", async (t) => {
  const { cache } = await cached(t);
  for (const [options, local] of [
    [{ maxStalenessMs: "any" }, true],
    [{ bookmark: "7:1" }, true],
    [{ bookmark: "7:1", incarnation: "7" }, true],
    [{}, false],
    [{ maxStalenessMs: HOUR }, false],
    [{ bookmark: "7:1", maxStalenessMs: 0 }, false],
    [{ bookmark: "7:2", maxStalenessMs: "any" }, false],
    [{ bookmark: "8:1" }, false],
    [{ bookmark: "nonsense" }, false],
    [{ maxStalenessMs: "any", incarnation: "8" }, false],
    [{ maxStalenessMs: "any", position: "00" }, false],
  ] as const) {
    assert.equal(await isLocal(cache, options), local, JSON.stringify(options));
  }
  assert.equal((await cache.get(Uint8Array.of(0x61), { bookmark: "7:1" })).row?.value, "v0");
  assert.equal((await cache.get("b", { maxStalenessMs: "any" })).local, false);
  cache.close();
  await rejects(cache.get("a", { maxStalenessMs: "any" }), "INVALID");
});

it("asks the gateway about a row that may have expired", async (t) => {
  // The rows are dated 1970.
  for (const [own, defaultTtlMs, local] of [[undefined, 1, false], [1, null, false], [0, 1, true]] as const) {
    const row = `data: ${JSON.stringify({ key: "a", offset: 0, timestamp_ms: 1, value: "v", ttl_ms: own })}\n\n`;
    const gateway = new Scripted([reset(1) + row + synced(1)]);
    gateway.defaultTtlMs = defaultTtlMs;
    const cache = await gateway.table.cached();
    t.after(() => { cache.close(); });
    assert.equal(await isLocal(cache, { maxStalenessMs: "any" }), local, JSON.stringify([own, defaultTtlMs]));
  }
});

it("counts an age only once the stream has reached the end that it was proven for", async (t) => {
  const { gateway, cache, pass } = await cached(t);
  const bound = { maxStalenessMs: HOUR };
  gateway.state = { incarnation: "8", endOffset: 1, ageMs: 0 };
  assert.deepEqual([await isLocal(cache, bound), cache.ageMs], [false, undefined]);
  gateway.state = { incarnation: "7", endOffset: 2, ageMs: 0 };
  assert.deepEqual([await isLocal(cache, bound), cache.ageMs], [false, undefined]);
  gateway.send(changed("a", 1));
  await until("the age is proven", () => cache.ageMs !== undefined);
  const { local, row } = await cache.get("a", bound);
  assert.deepEqual([local, row?.value], [true, "v1"]);

  // This state may have spent the two hours in a proxy.
  pass(2 * HOUR);
  gateway.send(`event: state\nid: 2@7\ndata: {"next_offset":2,"end_offset":2,"age_ms":0}\n\n${changed("aa", 2)}`);
  await until("the state has arrived", () => cache.size === 2);
  assert.deepEqual([await isLocal(cache, bound), await isLocal(cache, bound)], [false, true]);
});

it("adds the age of an answer and the time that it took", async (t) => {
  const { gateway, cache, pass } = await cached(t);
  gateway.state.ageMs = 2 * HOUR;
  gateway.meanwhile = () => { pass(2 * HOUR); };
  await cache.get("a");
  assert.equal(await isLocal(cache, { maxStalenessMs: 5 * HOUR }), true);
  assert.equal(await isLocal(cache, { maxStalenessMs: 3 * HOUR }), false);
});

it("asks the gateway while a cache scans again", async (t) => {
  const { gateway, cache } = await cached(t);
  gateway.send(reset(9) + put("aa", 5));
  await until("the scan has begun", () => cache.size === 2);
  assert.equal(await isLocal(cache, { maxStalenessMs: "any" }), false);
  gateway.send(synced(9));
  await until("the scan is complete", () => isLocal(cache, { bookmark: "7:9" }));
  assert.deepEqual([(await cache.get("a", { bookmark: "7:9" })).row, cache.size], [undefined, 1]);
});

it("refuses keys and conditions that would silently mean something else", async () => {
  const table = new Quorate("http://unused", { fetch: () => assert.fail("nothing is sent") }).table("t");
  const wrong = [{ ifOffset: undefined }, { ifOffset: NaN }, { ifOffset: 1, ifAbsent: true }, { ifAbsent: "yes" }];
  for (const options of [...wrong, { if_offset: 1 }, { ttlMs: 0 }, { ttlMs: "5s" }, { ifPresent: true, ifAbsent: true }]) {
    await rejects(table.put("k", "v", options as unknown as WriteOptions), "INVALID");
  }
  for (const key of [undefined, 7, "\ud800"] as string[]) {
    await rejects(table.get(key), "INVALID");
    await rejects(table.put(key, "v"), "INVALID");
  }
  await rejects(table.getMany("ab" as unknown as string[]), "INVALID");
});

it("shows no part of a write in a cache, even if connections break within it", async (t) => {
  const { gateway, cache } = await cached(t);
  const values = async (): Promise<unknown[]> => (await cache.getMany(["a", "ab"], { maxStalenessMs: "any" })).rows.map((row) => row.value);
  for (const [at, events] of [tailed("a", 1), state(2, 3)].entries()) {
    gateway.send(events);
    gateway.disconnect();
    await until("the cache has read all events", () => gateway.resumed.length === at + 2);
    assert.deepEqual(await values(), ["v0"]);
  }
  gateway.send(changed("ab", 2));
  await until("the write is complete", () => cache.size === 2);
  assert.deepEqual(await values(), ["v1", "v2"]);
});

it("applies the cache's own bound, and the lowest level that the operator allows", async () => {
  for (const [level, local] of [["eventual", true], ["bounded:500ms", false], ["linearizable", false]] as const) {
    const gateway = new Scripted([reset(1) + synced(1).replace("}", `,"lowest_level":"${level}"}`)]);
    const cache = await gateway.table.cached({ maxStalenessMs: "any" });
    const found = [await isLocal(cache, {}), await isLocal(cache, { maxStalenessMs: 0 })];
    cache.close();
    assert.deepEqual(found, [local, false], level);
  }
});

it("fails a scan that is cut short", async () => {
  const cut = new Response(put("a", 0), { headers: { "Content-Type": "text/event-stream" } });
  const rows = new Quorate("http://scripted", { fetch: () => Promise.resolve(cut) }).table("t").scan();
  assert.equal((await rows.next()).value?.key, "a");
  await rejects(rows.next(), "UNAVAILABLE");
});

it("sends the writes of one key in turn, and those of others at once", async () => {
  const sent: (string | undefined)[] = [];
  const answer: (() => void)[] = [];
  const quorate = new Quorate("http://scripted", {
    fetch: (_, init) => new Promise((resolve) => {
      sent.push(/"value":"(\w+)"/.exec(init?.body as string)?.[1]);
      answer.push(() => { resolve(Response.json({ parts: [{}] })); });
    }),
  });
  const stop = new AbortController();
  const first = quorate.table("t").put("a", "first");
  const aborted = quorate.table("t").put("a", "aborted", { signal: stop.signal });
  const second = quorate.table("t").put(Uint8Array.of(0x61), "second");
  stop.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  const other = quorate.table("t").put("b", "other");
  await until("two are sent", () => sent.length >= 2);
  assert.deepEqual(sent, ["first", "other"]);
  answer.splice(0).forEach((send) => { send(); });
  await until("the last is sent", () => sent.includes("second"));
  answer[0]?.();
  await Promise.all([first, second, other]);
});
