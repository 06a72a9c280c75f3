import { invalid } from "./errors.js";
import type { Content } from "./records.js";

const MULTIPLIER = 0x5bd1e995;
const SEED = 0x9747b28c;

/** The partition of a key in a topic with this many partitions. It agrees with the default of Kafka's Java client. */
export function partitionFor(key: Content, partitions: number): number {
  if (!Number.isInteger(partitions) || partitions < 1) {
    throw invalid(`the number of partitions must be a positive integer, not ${partitions}`);
  }
  if (typeof key !== "string" && !ArrayBuffer.isView(key)) {
    throw invalid(`the key must be a string or a Uint8Array, not ${typeof key}`);
  }
  return (murmur2(typeof key === "string" ? new TextEncoder().encode(key) : key) & 0x7fffffff) % partitions;
}

/** The 32-bit MurmurHash2, with Kafka's seed. */
function murmur2(bytes: Uint8Array): number {
  const mix = (value: number): number => Math.imul(value, MULTIPLIER);
  const littleEndian = (at: number): number => bytes.subarray(at, at + 4).reduceRight((word, byte) => (word << 8) | byte, 0);
  let hash = SEED ^ bytes.length;
  let at = 0;
  for (; at + 4 <= bytes.length; at += 4) {
    const word = mix(littleEndian(at));
    hash = mix(hash) ^ mix(word ^ (word >>> 24));
  }
  if (at < bytes.length) {
    hash = mix(hash ^ littleEndian(at));
  }
  hash = mix(hash ^ (hash >>> 13));
  return hash ^ (hash >>> 15);
}
