// The example in docs/locks.md.
// @ts-check

/**
 * @param {import("../../typescript/dist/index.js").Quorate} quorate
 * @param {string} name
 * @param {(token: number) => Promise<boolean>} step
 */
export async function withLock(quorate, name, step) {
  const log = `_locks/${name}`;
  const { incarnation } = await quorate.putLog(log);
  let claim;
  while ((claim = await tryClaim(quorate, log)) === null) {
    await new Promise((resolve) => setTimeout(resolve, 250));
  }
  const token = (await quorate.fence(log, { minEpoch: Date.now() + claim })).writerEpoch;
  const held = { claim, incarnation, leaseMs: 30_000, state: JSON.stringify({ token, lease_ms: 30_000 }) };
  do {
    await quorate.acknowledge(log, "lock", held);
  } while (await step(token));
  await quorate.acknowledge(log, "lock", { ...held, release: true, state: "" });
}

async function tryClaim(quorate, log) {
  const cursor = (await quorate.cursors(log)).find(({ name }) => name === "lock");
  if (cursor?.state && cursor.claims.length === 0) {
    // The holder has lost its claim, and may still be working. Claim the lock for one of its leases.
    await quorate.claim(log, "lock", { leaseMs: JSON.parse(cursor.state).lease_ms });
  }
  return (await quorate.claim(log, "lock", { create: {} })).claim;
}
