import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { it } from "node:test";

const programs = process.env["QUORATE_BIN_DIR"] ?? "";
/** Within this package, its own name is known. */
const FOLDER = "build/getting-started";

it("type-checks the program of Getting started, and runs it twice", { skip: programs === "" && "QUORATE_BIN_DIR is not set" }, () => {
  const page = readFileSync("../../docs/getting-started.md", "utf8");
  const program = /```ts\n(.*?)```/s.exec(page)?.[1] ?? assert.fail("the page has no program");
  mkdirSync(FOLDER, { recursive: true });
  // The page says that the program is JavaScript too, so it runs as it is.
  writeFileSync(`${FOLDER}/run.mjs`, program.replace('"http://127.0.0.1:7180"', "process.env.QUORATE_URL"));
  writeFileSync(`${FOLDER}/main.mts`, program);
  const strict = ["--ignoreConfig", "--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext"];
  execFileSync("node_modules/.bin/tsc", [...strict, `${FOLDER}/main.mts`], { stdio: "inherit" });

  const twice = ["sh", "-c", '"$0" "$1" && "$0" "$1"', process.execPath, `${FOLDER}/run.mjs`];
  const printed = execFileSync(join(programs, "quorate"), ["dev", "--", ...twice], { encoding: "utf8", timeout: 120_000 });
  assert.equal(printed, "packed\nshipped\ndelivered\n".repeat(2));
});
