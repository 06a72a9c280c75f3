import assert from "node:assert/strict";
import { it } from "node:test";

import { type Change, type Content, Quorate, type Row, type Table } from "../src/index.js";
import { rejects, until } from "./expect.js";
import { unreliable } from "./network.js";
import type { RealGateway } from "./real.js";

async function keysOf(rows: AsyncIterable<Row>): Promise<Content[]> {
  const keys: Content[] = [];
  for await (const { key } of rows) {
    keys.push(key);
  }
  return keys;
}

/** The next changes, as text. */
export async function next(changes: AsyncIterator<Change, void>, count: number): Promise<string[]> {
  const seen: string[] = [];
  while (seen.length < count) {
    const change = (await changes.next()).value ?? assert.fail("the changes have ended");
    const about = change.type === "put" ? [change.row.key, change.row.value] : change.type === "delete" ? [change.key] : [];
    seen.push([change.type, ...about].join(" "));
  }
  return seen;
}

/** Tables, with a real gateway. */
export function tables(real: RealGateway): void {
  const quorate = new Quorate(real.url);
  const create = async (name: string): Promise<Table> => {
    await quorate.putLog(name, { table: {} });
    return quorate.table(name);
  };

  it("creates a table and changes its limits", async () => {
    const { table } = await quorate.putLog("limited", { table: { maxBytes: 50 } });
    assert.deepEqual([table?.keys, table?.maxBytes, table?.max_bytes], [0, 50, 50]);
    await rejects(quorate.table("limited").put("k", "v".repeat(60)), "TABLE_FULL");
    assert.equal((await quorate.putLog("limited", { table: { maxBytes: null } })).table?.maxBytes, null);
    await quorate.table("limited").put("k", "v".repeat(60));
    assert.equal((await quorate.putLog("no-table")).table, null);
    await rejects(quorate.table("no-table").put("k", "v"), "INVALID");
    await rejects(quorate.table("no-table").get("k"), "INVALID");
  });

  it("takes any bytes as a key", async () => {
    const table = await create("any/keys");
    const keys = ["", "%2F", "..", "a b", "a+b", "a/b?c&d", "größer", Uint8Array.of(0xff), Uint8Array.of(0xff, 0)];
    for (const [at, key] of keys.entries()) {
      await table.put(key, at, { headers: { by: "test" } });
      const { row } = await table.get(key);
      assert.deepEqual([row?.key, row?.value, row?.offset, row?.headers], [key, String(at), at, [{ name: "by", value: "test" }]]);
      assert.deepEqual(await keysOf(table.scan({ prefix: key, limit: 1 })), [key]);
    }
    assert.deepEqual(await keysOf(table.scan()), keys);
    assert.deepEqual(await keysOf(table.scan({ fromKey: "a+b", toKey: Uint8Array.of(0xff) })), keys.slice(4, 7));
    assert.deepEqual((await table.getMany(["..", "missing", ""])).rows.map(({ key }) => key), ["..", ""]);
  });

  it("scans more rows than a page has", async () => {
    const table = await create("pages");
    const keys = Array.from({ length: 1010 }, (_, at) => String(at).padStart(4, "0"));
    await quorate.append("pages", keys.map((key) => ({ key, value: "v" })));
    assert.deepEqual(await keysOf(table.scan()), keys);
    assert.deepEqual(await keysOf(table.scan({ limit: 1005 })), keys.slice(0, 1005));
  });

  it("compares and sets exactly once while answers get lost", async () => {
    await create("counter");
    const table = new Quorate(real.url, { fetch: unreliable(fetch, { requests: 0, answers: 0.2, pieces: 0 }) }).table("counter");
    for (let count = 1; count <= 15; count++) {
      const { row } = await table.get("n");
      await table.put("n", Number(row?.value ?? 0) + 1, { ifOffset: row?.offset ?? null });
    }
    const counter = quorate.table("counter");
    assert.deepEqual([(await counter.get("n")).row?.value, (await quorate.log("counter")).nextOffset], ["15", 15]);
    const { problem } = await rejects(counter.put("n", 0, { ifAbsent: true }), "KEY_MISMATCH");
    assert.deepEqual([problem.key, problem.keyOffset], ["n", 14]);
    await rejects(counter.delete("n", { ifOffset: 13 }), "KEY_MISMATCH");
    await counter.delete("n", { ifOffset: 14 });
    assert.equal((await counter.get("n")).row, undefined);
  });

  it("appends to a log only if a key of a table is as expected", async () => {
    await Promise.all([create("{bank}/accounts"), quorate.putLog("{bank}/journal")]);
    const open = () =>
      quorate.appendMulti([
        { log: "{bank}/journal", records: "opened" },
        { log: "{bank}/accounts", records: { key: "ada", value: 0 }, keys: [{ key: "ada", offset: null }] },
      ]);
    await open();
    await rejects(open(), "KEY_MISMATCH");
    assert.equal((await quorate.log("{bank}/journal")).nextOffset, 1);
  });

  it("follows a prefix while the gateway restarts", async () => {
    const table = await create("followed");
    await table.put("a1", "x");
    await table.put("b1", "x");
    const changes = table.follow({ prefix: "a" });
    assert.deepEqual(await next(changes, 2), ["put a1 x", "synced"]);
    await real.endGateway();
    await real.startGateway();
    await table.put("b2", "x");
    await table.put("a2", "y");
    await table.delete("a1");
    assert.deepEqual(await next(changes, 2), ["put a2 y", "delete a1"]);
    await changes.return();
  });

  it("keeps a cache current until its table is deleted", async () => {
    const table = await create("cached");
    const cache = await table.cached({ prefix: "a", refreshMs: 100 });
    try {
      await table.put("a", "new");
      // Only the stream's states tell the cache about this record.
      const { bookmark } = await table.put("b", "outside");
      await until("the cache answers", async () => {
        const { row, local } = await cache.get("a", { bookmark, maxStalenessMs: 60_000 });
        assert.equal(row?.value, "new");
        return local;
      });
      const { row, local } = await cache.get("b", { bookmark });
      assert.deepEqual([row?.value, local, cache.size], ["outside", false, 1]);
      await quorate.deleteLog("cached");
      await until("the cache has ended", () => cache.size === 0);
      // A read without a bound may reach a replica that has not applied the deletion yet.
      await until("the table is gone", async () => {
        const reading = cache.get("a", { maxStalenessMs: "any" });
        const answer = await reading.catch(() => undefined);
        if (answer !== undefined) {
          assert.equal(answer.local, false);
          return false;
        }
        await rejects(reading, "LOG_NOT_FOUND");
        return true;
      });
    } finally {
      cache.close();
    }
  });
}
