import { type ChildProcessByStdio, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { constants } from "node:os";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";

/** The client of quorate-launcher, whose --help explains the options and the requests. */
export class Launcher {
  readonly #process: ChildProcessByStdio<Writable, Readable, null>;
  readonly #answers: AsyncIterator<string>;
  readonly #exited: Promise<unknown>;

  /** Configures nodes in `folder`. Servers that are started run until `close`, or until this program exits. */
  constructor(programs: string, folder: string, ...options: string[]) {
    const path = execFileSync("../../local/find-launcher.sh", [programs], { encoding: "utf8" }).trim();
    this.#process = spawn(path, [programs, folder, ...options], { stdio: ["pipe", "pipe", "inherit"] });
    this.#answers = createInterface(this.#process.stdout)[Symbol.asyncIterator]();
    this.#exited = once(this.#process, "exit");
  }

  /** Returns the results of a request. */
  async ask(...request: string[]): Promise<string[]> {
    this.#process.stdin.write(`${request.join("\t")}\n`);
    const answer = await this.#answers.next();
    if (answer.done === true) {
      throw new Error("quorate-launcher has exited");
    }
    const [status, ...results] = answer.value.split("\t");
    if (status !== "ok") {
      throw new Error(results.join("\n"));
    }
    return results;
  }

  /** Kills a server, and waits for its exit. */
  async kill(name: string): Promise<void> {
    await this.ask("signal", name, String(constants.signals.SIGKILL));
    await this.ask("wait", name);
  }

  /** Kills all servers, and waits for their exit. */
  async close(): Promise<void> {
    this.#process.stdin.end();
    await this.#exited;
  }
}
