// The example in docs/applications/locks.md.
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
  while ((claim = (await quorate.claim(log, "lock", { create: {} })).claim) === null) {
    await new Promise((resolve) => setTimeout(resolve, 250));
  }
  const token = (await quorate.fence(log, { minEpoch: Date.now() + claim })).writerEpoch;
  const held = { claim, incarnation, leaseMs: 30_000, state: JSON.stringify({ token, lease_ms: 30_000 }) };
  do {
    await quorate.acknowledge(log, "lock", held);
  } while (await step(token));
  await quorate.acknowledge(log, "lock", { ...held, release: true, state: "" });
}
