// The commands about tables, and about the details of records.
import { setImmediate as yieldNow, setTimeout as sleep } from "node:timers/promises";

// A value of this size arrives in several pieces.
const LARGE_BYTES = 100_000;

/** Carries out the command `table`. */
export async function callTable(quorate, command) {
  const table = quorate.table(command.log);
  switch (command.call) {
    case "create":
      await quorate.putLog(command.log, { table: { defaultTtlMs: command.ttl_ms } });
      return {};
    case "write":
      return write(quorate, command);
    case "get":
      return shown((await table.getMany(command.records)).rows);
    case "scan":
      return scan(quorate, command);
    case "delete_prefix":
      return { deleted: (await table.deletePrefix(command.prefix)).rows };
    case "expire":
      return expire(quorate, command);
    case "watch":
    case "recreate": {
      const cache = await table.cached({ maxStalenessMs: "any" });
      return (command.call === "watch" ? watch : recreate)(quorate, cache, command).finally(() => cache.close());
    }
    default:
      throw new Error(`unknown call ${command.call}`);
  }
}

/** Appends the records of one log to another as they were read, and returns their details. */
export async function copy(quorate, { log, to }) {
  const { records } = await quorate.read(log, { from: 0 });
  await quorate.append(to, records);
  return { details: records.map(details) };
}

async function write(quorate, { log, records, value, ttl_ms: ttlMs, to, expect }) {
  const parts = [{ log, table: true, records: records.map((key) => ({ key, value, ttlMs: ttlMs === 0 ? "never" : ttlMs })) }];
  if (expect !== undefined) {
    parts.push({ log: to, keys: Object.entries(expect).map(([key, offset]) => ({ key, offset })) });
  }
  return { offset: (await quorate.appendMulti(parts))[0].firstOffset };
}

async function scan(quorate, command) {
  const { log, prefix, reverse, keys_only: keysOnly } = command;
  const rows = [];
  for await (const row of quorate.table(log).scan({ prefix, reverse, keysOnly })) {
    if (rows.push(row) === 1 && command.records !== undefined) {
      await write(quorate, command);
    }
  }
  return shown(rows);
}

async function expire(quorate, command) {
  for await (const change of quorate.table(command.log).follow()) {
    if (change.type === "synced") {
      await write(quorate, command);
    } else if (change.type === "delete") {
      return { deleted: change.key };
    }
  }
  throw new Error("the changes have ended");
}

async function watch(quorate, cache, command) {
  const writing = write(quorate, { ...command, value: "x".repeat(LARGE_BYTES) });
  for (;;) {
    const { rows, local } = await cache.getMany(command.records);
    if (rows.length > 0) {
      await writing;
      return { count: rows.length, local };
    }
    await yieldNow();
  }
}

async function recreate(quorate, cache, command) {
  await quorate.deleteLog(command.log);
  while (cache.failure === undefined) {
    await sleep(1);
  }
  await quorate.putLog(command.log, { table: {} });
  await write(quorate, command);
  return shown((await cache.getMany(command.records, { maxStalenessMs: 0 })).rows);
}

function shown(rows) {
  const values = rows.map(({ value }) => value).filter((value, at, all) => value !== all[at - 1]);
  return { count: rows.length, keys: rows.map(({ key }) => key), values, details: rows.map(details) };
}

function details({ recordTimestampMs = null, nullValue = false, headers }) {
  return [recordTimestampMs, nullValue, headers.flatMap((header, at) => (header.nullValue ? at : []))];
}
