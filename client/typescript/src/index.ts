/**
 * The client of Quorate for Node and browsers. It speaks to `quorate gateway`.
 *
 * - `client.ts`: {@link Quorate}, with everything that can be called
 * - `writer.ts`: appends that concurrent calls share, in order and exactly once
 * - `tail.ts`: following a log across lost connections
 * - `append.ts`, `http.ts`: one request, and whether to send it again
 * - `records.ts`, `errors.ts`: records and failures, as programs see them and on the wire
 */
export { Quorate } from "./client.js";
export type { AckLevel, Appended } from "./append.js";
export type {
  AppendOptions,
  Log,
  LogSettings,
  Options,
  Page,
  ReadOptions,
  Retention,
} from "./client.js";
export { QuorateError } from "./errors.js";
export type { Effect, Problem } from "./errors.js";
export type { Content, Header, NewRecord, LogRecord } from "./records.js";
export type { State, TailedRecord, TailOptions } from "./tail.js";
