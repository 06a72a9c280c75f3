import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { it } from "node:test";

import { inBrowser } from "./browser.js";
import type { Seen } from "./page.js";
import { ORIGIN, type RealGateway } from "./real.js";

/** Programs that use the client in other processes: in Node, and in Chromium on pages of another origin. */
export function programs(real: RealGateway): void {
  it("runs the program in README.md", async () => {
    const program = /```js\n(.*?)```/s.exec(readFileSync("README.md", "utf8"))?.[1] ?? "";
    // Within this package, its own name is known.
    writeFileSync("build/readme.mjs", program.replace("http://127.0.0.1:7180", real.url));
    const running = spawn(process.execPath, ["build/readme.mjs"], { stdio: ["ignore", "pipe", "inherit"] });
    const printed: string[] = [];
    for await (const line of createInterface(running.stdout)) {
      if (printed.push(line) === 2) {
        // It follows the log until then.
        running.kill();
      }
    }
    assert.deepEqual(printed, ["0 first", "1 second"]);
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

  it("tells a web page how it gets accepted", { skip }, async () => {
    const origin = ORIGIN.replace("127.0.0.1", "localhost");
    const error = await inBrowser(origin, `return page.writeInVain("${real.url}")`, restart);
    assert.match(String(error), new RegExp(`^UNAVAILABLE: .*--allow-origin ${origin}\\b`));
  });
}
