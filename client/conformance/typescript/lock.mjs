// The example in docs/applications/locks.md.
// @ts-check

/**
 * @param {import("../../typescript/dist/index.js").Quorate} quorate
 * @param {string} name
 * @param {(token: number, signal: AbortSignal) => Promise<boolean>} step
 */
export async function withLock(quorate, name, step) {
  const lock = await quorate.lock(name);
  try {
    do {
      lock.signal.throwIfAborted(); // it aborts when the lock is lost
    } while (await step(lock.token, lock.signal));
  } finally {
    await lock.release();
  }
}
