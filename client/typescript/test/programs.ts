import assert from "node:assert/strict";
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { it } from "node:test";

import { Quorate } from "../src/index.js";
import { inBrowser } from "./browser.js";
import { until } from "./expect.js";
import type { Seen } from "./page.js";
import { ORIGIN, type RealGateway } from "./real.js";

/** Programs that use the client in other processes: in Node, and in Chromium on pages of another origin. */
export function programs(real: RealGateway): void {
  const quorate = new Quorate(real.url);
  const [first = "", ...others] = [...readFileSync("README.md", "utf8").matchAll(/```js\n(.*?)```/gs)].map((found) => found[1]);
  const start = (program: string): ChildProcessByStdio<null, Readable, null> => {
    // Within this package, its own name is known.
    writeFileSync("build/readme.mjs", program.replace("http://127.0.0.1:7180", real.url));
    return spawn(process.execPath, ["build/readme.mjs"], { stdio: ["ignore", "pipe", "inherit"] });
  };

  it("runs the first program in README.md", async () => {
    const running = start(first);
    const printed: string[] = [];
    for await (const line of createInterface(running.stdout)) {
      if (printed.push(line) === 2) {
        // It follows the log until then.
        running.kill();
      }
    }
    assert.deepEqual(printed, ["0 first", "1 second"]);
  });

  it("runs the other examples in README.md, and its worker exits on SIGTERM", async () => {
    const running = start(`import { Quorate, withKey } from "quorate";
      const quorate = new Quorate("http://127.0.0.1:7180");
      const send = (value) => { if (value === "bad") throw new Error("no address"); };
      const migrate = (token, { signal }) => signal.throwIfAborted();
      ${others.join("").replace("5_000", "5")}`);
    const exited = once(running, "exit");
    try {
      await until("the worker runs", () => quorate.cursor("{mail}/jobs", "senders").then(() => true, () => running.exitCode !== null));
      await quorate.append("{mail}/jobs", ["good", "bad"]);
      await until("both are handled", async () => (await quorate.cursor("{mail}/jobs", "senders")).offset === 2);
    } finally {
      running.kill("SIGTERM");
    }
    assert.deepEqual(await exited, [0, null]);
    assert.deepEqual((await quorate.read("{mail}/dead")).records.map(({ value }) => value), ["bad"]);
  });

  const skip = process.env["QUORATE_TEST_BROWSER"] ? false : "check.sh --browser runs it";
  const restart = async (): Promise<void> => {
    await real.endGateway();
    await real.startGateway();
  };

  it("writes and follows in a web page while the gateway restarts", { skip }, async () => {
    const seen = (await inBrowser(ORIGIN, `return page.writeAndFollow("${real.url}", restart)`, restart)) as Seen;
    assert.deepEqual([seen.read, seen.nextOffset], [["first", "größer"], 2]);
    const expected = seen.sent.map((value, offset) => [offset, value]);
    assert.deepEqual(seen.tailed, expected);
    assert.deepEqual(seen.events, expected);
    assert.match(seen.missing, /^LOG_NOT_FOUND: /);
  });

  it("lets a plain EventSource skip trimmed records, at its start and after a restart", { skip }, async () => {
    await quorate.putLog("gaps");
    await quorate.append("gaps", ["a", "b", "c"]);
    await quorate.trim("gaps", 2);
    const seen = await inBrowser(ORIGIN, `return page.followPastGaps("${real.url}", restart)`, async () => {
      await real.endGateway();
      real.append("gaps", "d\ne\nend");
      real.trim("gaps", 5);
      await real.startGateway();
    });
    assert.deepEqual(seen, ["gap 0..2", "2 c", "gap 3..5", "5 end"]);
  });

  it("runs a worker and changes a limit in a web page", { skip }, async () => {
    assert.deepEqual(await inBrowser(ORIGIN, `return page.work("${real.url}")`, restart), [["JOB"], 1, 5]);
  });

  it("tells a web page how it gets accepted", { skip }, async () => {
    const origin = ORIGIN.replace("127.0.0.1", "localhost");
    const error = await inBrowser(origin, `return page.writeInVain("${real.url}")`, restart);
    assert.match(String(error), new RegExp(`^UNAVAILABLE: .*--allow-origin ${origin}\\b`));
  });
}
