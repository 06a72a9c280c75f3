import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { createHash, randomInt } from "node:crypto";
import { createInterface } from "node:readline";
import { it } from "node:test";
import { fileURLToPath } from "node:url";

import { Quorate } from "../src/index.js";
import { until } from "./expect.js";
import { end, type RealGateway } from "./real.js";

const WORKER = fileURLToPath(new URL("queue-worker.js", import.meta.url));
const JOBS = 1000;
const KILLS = 9;

/** A work queue with worker processes that crash. QUORATE_SEED decides when. */
export function queue(real: RealGateway): void {
  const seed = process.env["QUORATE_SEED"] ?? String(randomInt(1e9));

  it(`finishes ${JOBS} jobs with three workers that are killed at random (QUORATE_SEED=${seed})`, async (test) => {
    const quorate = new Quorate(real.url);
    const [log, results] = ["{killed}/jobs", "{killed}/results"];
    await Promise.all([quorate.putLog(log), quorate.putLog(results)]);
    const jobs = Array.from({ length: JOBS }, (_, job) => `job ${job}`);
    await quorate.append(log, jobs);

    // A worker is killed when it starts the job with one of these numbers, counted over all workers.
    const random = (kill: number): number => createHash("sha256").update(`${seed} ${kill}`).digest().readUInt32BE();
    const killAt = new Set(Array.from({ length: KILLS }, (_, kill) => 100 * kill + (random(kill) % 100)));
    const running = new Set<ChildProcess>();
    const crashes: unknown[] = [];
    let [started, kills] = [0, 0];
    const start = (): void => {
      const worker = spawn(process.execPath, [WORKER, real.url, log, results], { stdio: ["pipe", "pipe", "inherit"] });
      running.add(worker);
      worker.on("exit", (code) => code === null || crashes.push(code));
      createInterface(worker.stdout).on("line", () => {
        if (killAt.has(started++)) {
          // The line may be from a worker that is already dead.
          const [victim = worker] = running.has(worker) ? [] : running;
          running.delete(victim);
          victim.kill("SIGKILL");
          kills++;
          start();
        }
      });
    };
    test.after(async () => {
      killAt.clear();
      await Promise.all([...running].map(end));
    });
    [1, 2, 3].forEach(start);

    const finished = async (): Promise<boolean> => kills === KILLS && (await quorate.cursors(log))[0]?.offset === JOBS;
    await until("all jobs are acknowledged", () => crashes.length > 0 || finished());
    const { records } = await quorate.read(results, { limit: 2 * JOBS, maxStalenessMs: 0 });
    test.diagnostic(`${started - JOBS} jobs were started again`);
    assert.deepEqual(crashes, []);
    assert.deepEqual(records.map(({ value }) => value).sort(), jobs.sort());
  });
}
