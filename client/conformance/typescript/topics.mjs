// The commands about topics.
// @ts-check
import { setTimeout } from "node:timers/promises";

/**
 * The worker that stays open from `join` to `leave`.
 * @type {import("../../typescript/dist/index.js").TopicWorker | undefined}
 */
let member;

/**
 * @param {import("../../typescript/dist/index.js").Quorate} quorate
 * @param {{ call?: string, log: string, records: string[], cursor: string, partitions?: number, lease_ms?: number }} command
 * @returns {Promise<object>}
 */
export async function callTopic(quorate, { call, log, records, cursor, partitions, lease_ms: leaseMs }) {
  switch (call) {
    case "create":
      await quorate.putTopic(log, { partitions });
      return {};
    case "send": {
      const producer = await quorate.topicProducer(log);
      const sent = await Promise.all(records.map((value) => producer.send({ key: value.split(":")[0], value })));
      return { partitions: sent.map(({ partition }) => partition), results: sent.map(({ firstOffset }) => ({ offset: firstOffset })) };
    }
    case "join":
      member ??= await quorate.consumeTopic(log, cursor, { leaseMs });
      while (member.partitions.length !== partitions) {
        await setTimeout(20);
      }
      return {};
    case "leave":
      await member?.close();
      member = undefined;
      return {};
    default:
      throw new Error(`topics have no call ${call}`);
  }
}
