import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

import { Quorate, QuorateError } from "../src/index.js";
import { until } from "./expect.js";
import { reservePorts } from "./ports.js";

/** The first node's port. Others are up to 202 higher. */
const PORT = await reservePorts(203);
const GATEWAY = `127.0.0.1:${PORT + 90}`;
/** Web pages from here may use the gateway. */
export const ORIGIN = `http://127.0.0.1:${PORT + 91}`;

/** Three nodes and a gateway on this machine. The tests kill both, which `quorate dev` does not survive. */
export class RealGateway {
  readonly url = `http://${GATEWAY}`;
  readonly #dir = mkdtempSync(join(tmpdir(), "quorate-typescript-"));
  readonly #nodes = new Map<number, ChildProcess>();
  #gateway: ChildProcess | undefined;

  /** `programs`: the folder with `quorate` and `quorate-node`. */
  constructor(readonly programs: string) {}

  #quorate(words: string[], input = ""): string {
    const endpoints = [0, 1, 2].map((node) => PORT + node).join(",");
    const global = ["--profile", "/dev/null", "--endpoints", endpoints];
    return execFileSync(join(this.programs, "quorate"), [...words, ...global], { encoding: "utf8", input, stdio: "pipe" });
  }

  async start(): Promise<void> {
    this.#quorate(["config", "local", "--dir", this.#dir, "--base-port", String(PORT)]);
    [1, 2, 3].forEach((node) => { this.startNode(node); });
    await this.startGateway();
    // A new cluster raises its format level once the nodes have heard from each other.
    const newest = { table: {} };
    await until("the cluster has all features", () =>
      new Quorate(this.url).putLog("ready", newest).then(
        () => true,
        (error: unknown) => {
          if (error instanceof QuorateError && (error.kind === "UNSUPPORTED" || error.problem.retryable)) {
            return false;
          }
          throw error;
        },
      ),
    );
  }

  async startGateway(): Promise<void> {
    const words = ["gateway", "--listen", GATEWAY, "--allow-origin", ORIGIN, "--profile", "/dev/null"];
    const endpoints = ["--endpoints", [0, 1, 2].map((node) => PORT + node).join(",")];
    const gateway = spawn(join(this.programs, "quorate"), [...words, ...endpoints], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    this.#gateway = gateway;
    // Its first line says that it listens.
    for await (const line of createInterface(gateway.stdout)) {
      if (line.startsWith("listening")) {
        return;
      }
    }
    throw new Error("the gateway has ended");
  }

  startNode(node: number): void {
    const log = openSync(join(this.#dir, `node${node}.log`), "a");
    const config = join(this.#dir, `node${node}.toml`);
    const words = ["--config", config, "--set", "log.segment_mb=16", "--set", "disk.reserve_mb=0"];
    this.#nodes.set(node, spawn(join(this.programs, "quorate-node"), words, { stdio: ["ignore", log, log] }));
  }

  /** Ends the node that leads, and starts it again. */
  async replaceLeader(): Promise<void> {
    const members = JSON.parse(this.#quorate(["member", "list", "--output", "json"])) as {
      members: { node: number; leader: boolean }[];
    };
    const leader = members.members.find((member) => member.leader)?.node ?? 1;
    await end(this.#nodes.get(leader));
    this.startNode(leader);
  }

  /** Appends without the gateway. */
  append(log: string, value: string): void {
    this.#quorate(["append", log], value);
  }

  /** Trims without the gateway. */
  trim(log: string, before: number): void {
    this.#quorate(["log", "trim", log, "--before", String(before)]);
  }

  /** Ends the gateway, with all its connections. */
  async endGateway(): Promise<void> {
    await end(this.#gateway);
  }

  async stop(): Promise<void> {
    await Promise.all([this.#gateway, ...this.#nodes.values()].map(end));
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
