// A program in a web page: browser.ts serves it, with the built client.
import { Quorate, QuorateError } from "quorate";

/** What the page has seen. */
export interface Seen {
  /** All values that were appended. */
  sent: string[];
  /** What one call read, and where the next one continues. */
  read: unknown[];
  nextOffset: number;
  /** Offset and value of each record that the tail has yielded. */
  tailed: [number, unknown][];
  /** The same of an `EventSource`, which has nothing of this client. */
  events: [number, unknown][];
  /** How appending to a log that does not exist has failed. */
  missing: string;
}

/** Writes and follows a log while `restart` restarts the gateway. */
export async function writeAndFollow(gateway: string, restart: () => Promise<unknown>): Promise<Seen> {
  const quorate = new Quorate(gateway);
  await quorate.putLog("page");
  const sent = ["first", "größer"];
  const { position } = await quorate.append("page", sent);
  const { records, nextOffset } = await quorate.read("page", { position });

  const tailed: [number, unknown][] = [];
  const follow = async (onState: () => void): Promise<void> => {
    for await (const { offset, value } of quorate.tail("page", { from: 0, onState })) {
      tailed.push([offset, value]);
      if (value === "end") {
        return;
      }
    }
  };
  let followed: Promise<void> | undefined;
  await new Promise<void>((connected, failed) => {
    followed = follow(connected);
    followed.catch(failed);
  });
  const events: [number, unknown][] = [];
  const source = new EventSource(`${gateway}/v1/logs/page/tail?from=0`);
  const ended = new Promise<void>((resolve) => {
    source.onmessage = ({ data }: MessageEvent<string>) => {
      const { offset, value } = JSON.parse(data) as { offset: number; value: string };
      events.push([offset, value]);
      if (value === "end") {
        source.close();
        resolve();
      }
    };
  });
  const write = async (value: string): Promise<void> => {
    sent.push(value);
    await quorate.append("page", value);
  };
  // Some records arrive before the restart, some may have to be sent again, and some come later.
  while (sent.length < 20) {
    await write(`record ${sent.length}`);
  }
  const state = { isRestarting: true };
  const restarted = restart().finally(() => { state.isRestarting = false; });
  while (state.isRestarting || sent.length < 60) {
    await write(`record ${sent.length}`);
  }
  await restarted;
  await write("end");
  await Promise.all([followed, ended]);
  const missing = await failure(quorate.append("missing", "a"));
  return { sent, read: records.map(({ value }) => value), nextOffset, tailed, events, missing };
}

/** Follows a log with nothing but an `EventSource`. `restart` trims records that it has not seen. */
export function followPastGaps(gateway: string, restart: () => Promise<unknown>): Promise<string[]> {
  const seen: string[] = [];
  const source = new EventSource(`${gateway}/v1/logs/gaps/tail?from=0&on_trimmed=skip`);
  source.addEventListener("gap", ({ data }: MessageEvent<string>) => {
    const gap = JSON.parse(data) as { from_offset: number; to_offset: number };
    seen.push(`gap ${gap.from_offset}..${gap.to_offset}`);
  });
  return new Promise((resolve, reject) => {
    source.onerror = () => {
      if (source.readyState === EventSource.CLOSED) {
        reject(new Error(`the EventSource closed after: ${seen.join(", ")}`));
      }
    };
    source.onmessage = ({ data }: MessageEvent<string>) => {
      const { offset, value } = JSON.parse(data) as { offset: number; value: string };
      seen.push(`${offset} ${value}`);
      if (value === "end") {
        source.close();
        resolve(seen);
      } else {
        restart().catch(reject);
      }
    };
  });
}

/** Uses the routes that need their own methods and headers across origins. */
export async function work(gateway: string): Promise<unknown[]> {
  const quorate = new Quorate(gateway);
  const [jobs, results] = ["{page}/jobs", "{page}/results"];
  await Promise.all([quorate.putLog(jobs), quorate.putLog(results)]);
  await quorate.append(jobs, "job");
  for await (const delivery of await quorate.consume(jobs, "page", { shared: true })) {
    await delivery.append([{ log: results, records: [...delivery].map(({ value }) => String(value).toUpperCase()) }]);
    break;
  }
  const { records } = await quorate.read(results, { maxStalenessMs: 0 });
  const { retention } = await quorate.updateRetention(jobs, { maxRecords: 5 });
  return [records.map(({ value }) => value), (await quorate.cursor(jobs, "page")).offset, retention?.maxRecords];
}

/** What a page is told that the gateway does not accept. */
export async function writeInVain(gateway: string): Promise<string> {
  return failure(new Quorate(gateway, { timeoutMs: 500 }).putLog("vain"));
}

async function failure(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => "no error",
    (error: unknown) => (error instanceof QuorateError ? `${error.kind}: ${error.message}` : String(error)),
  );
}
