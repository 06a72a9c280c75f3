// The commands about scheduled records.
// @ts-check
import { collect } from "./topics.mjs";

/**
 * @param {import("../../typescript/dist/index.js").Quorate} quorate
 * @param {{ call?: string, log: string, value?: string, key?: string, id?: string, after_ms?: number, at_ms?: number }} command
 * @returns {Promise<object>}
 */
export async function callSchedule(quorate, { call, log, value = "", key, id, after_ms: afterMs, at_ms: at }) {
  const schedule = quorate.schedule(log);
  switch (call) {
    case "append":
      return { id: await schedule.append({ key, value }, { id, afterMs, at }) };
    case "list": {
      const waiting = await collect(schedule.list());
      return { scheduled: waiting.map(({ id, dueMs, record }) => ({ id, key: record.key ?? null, value: record.value, due_ms: dueMs })) };
    }
    case "cancel":
      return { cancelled: await schedule.cancel(id ?? "") };
    default:
      throw new Error(`schedules have no call ${call}`);
  }
}
