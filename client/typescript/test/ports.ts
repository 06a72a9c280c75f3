import { randomInt } from "node:crypto";
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";

// These are the blocks of local/src/ports.rs, so that tests in all languages can run at the same time. A UDP
// socket on the first port of a block reserves that block.
const FIRST = 12_000;
const BLOCK = 32;
const BLOCKS = 600;

/** Reserves consecutive ports on loopback until this program exits, and returns the first. */
export async function reservePorts(count: number): Promise<number> {
  for (let attempt = 0; attempt < BLOCKS; attempt++) {
    const first = FIRST + BLOCK * randomInt(BLOCKS - Math.floor(count / BLOCK));
    if (await take(first, count)) {
      return first;
    }
  }
  throw new Error(`no ${count} consecutive ports are free`);
}

async function take(first: number, count: number): Promise<boolean> {
  const locks: Socket[] = [];
  try {
    for (let offset = 0; offset < count; offset++) {
      if (offset % BLOCK === 0) {
        const lock = createSocket("udp4").unref();
        locks.push(lock);
        const bound = once(lock, "listening");
        lock.bind(first + offset, "127.0.0.1");
        await bound;
      }
      const probe = createServer().listen(first + offset, "127.0.0.1");
      await once(probe, "listening");
      await once(probe.close(), "close");
    }
    return true;
  } catch (error) {
    locks.forEach((lock) => lock.close());
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") {
      return false;
    }
    throw error;
  }
}
