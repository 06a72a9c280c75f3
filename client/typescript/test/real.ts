import { type ChildProcess, execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { Quorate, QuorateError } from "../src/index.js";
import { until } from "./expect.js";
import { Launcher } from "./launcher.js";
import { reservePorts } from "./ports.js";

const PORT = await reservePorts(2);
const GATEWAY = `127.0.0.1:${PORT}`;
/** Web pages from here may use the gateway. */
export const ORIGIN = `http://127.0.0.1:${PORT + 1}`;

/** Three nodes and a gateway on this machine. The tests kill both, which `quorate dev` does not survive. */
export class RealGateway {
  readonly url = `http://${GATEWAY}`;
  readonly #dir = mkdtempSync(join(tmpdir(), "quorate-typescript-"));
  #launched: Launcher | undefined;
  #endpoints = "";

  /** `programs`: the folder with `quorate` and `quorate-node`. */
  constructor(readonly programs: string) {}

  /** The launcher starts on first use, because tests with the fake gateway have no programs. */
  get #launcher(): Launcher {
    return (this.#launched ??= new Launcher(this.programs, this.#dir, "--small-files"));
  }

  #quorate(words: string[], input = ""): string {
    const global = ["--profile", "/dev/null", "--endpoints", this.#endpoints];
    return execFileSync(join(this.programs, "quorate"), [...words, ...global], { encoding: "utf8", input, stdio: "pipe" });
  }

  async start(): Promise<void> {
    this.#endpoints = (await this.#launcher.ask("endpoints")).join(",");
    for (const node of ["node1", "node2", "node3"]) {
      await this.#launcher.ask("start", node);
    }
    const options = ["--listen", GATEWAY, "--allow-origin", ORIGIN, "--endpoints", this.#endpoints];
    await this.#launcher.ask("add", "gateway", "quorate", "gateway", ...options);
    await this.startGateway();
    await until("the cluster serves calls", () =>
      new Quorate(this.url).putLog("ready").then(
        () => true,
        (error: unknown) => {
          if (error instanceof QuorateError && error.problem.retryable) {
            return false;
          }
          throw error;
        },
      ),
    );
  }

  async startGateway(): Promise<void> {
    await this.#launcher.ask("start", "gateway");
    await this.#launcher.ask("ready", "gateway");
  }

  /** Ends the node that leads, and starts it again. */
  async replaceLeader(): Promise<void> {
    const leader = `node${(await this.#launcher.ask("leader")).join("")}`;
    await this.#launcher.kill(leader);
    await this.#launcher.ask("start", leader);
  }

  /** Appends without the gateway. */
  append(log: string, value: string): void {
    this.#quorate(["append", log], value);
  }

  /** Trims without the gateway. */
  trim(log: string, before: number): void {
    this.#quorate(["log", "trim", log, "--before", String(before)]);
  }

  /** Replaces a lost partition with an empty one. */
  recreatePartition(topic: string, partition: number): void {
    this.#quorate(["topic", "recreate", topic, "--partition", String(partition)]);
  }

  /** Ends the gateway, with all its connections. */
  async endGateway(): Promise<void> {
    await this.#launcher.kill("gateway");
  }

  async stop(): Promise<void> {
    await this.#launched?.close();
    rmSync(this.#dir, { recursive: true, force: true });
  }
}

/** Kills a process, and waits for it to exit. */
export async function end(process: ChildProcess | undefined): Promise<void> {
  if (process !== undefined && process.exitCode === null && process.signalCode === null) {
    const ended = new Promise((resolve) => process.once("exit", resolve));
    process.kill("SIGKILL");
    await ended;
  }
}
