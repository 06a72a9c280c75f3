// What the names and attributes of logs mean, as in proto/src/topics.rs.

export const LOG_NAME = /^[\w./:@{}-]{1,255}$/;

export const isInternal = name => /^_(kafka|locks|quorate)\//.test(name);
export const topicId = log => log.attributes?.['kafka.id'];
export const isCompacted = log => log.table && log.attributes?.['kafka.config.cleanup.policy'] !== 'delete';
export const partitionCount = log => Number(log.attributes?.['kafka.partitions'] ?? 1);

/** The topic's name and id and the partition's number, if this log is one partition of several. */
export function partitionOf(log) {
  if (partitionCount(log) > 1) return { topic: log.name, id: topicId(log), index: 0 };
  const [, topic, index] = /^(.+)\/([1-9]\d{0,3})$/.exec(log.name) ?? [];
  const id = log.attributes?.['kafka.partition_of'];
  return topic && id && { topic, id, index: Number(index) };
}

export const sizeOf = log => log.stored_bytes + (log.table?.bytes ?? 0);

/** The name of a partition's log. */
export const logName = (topic, partition) => (partition ? `${topic}/${partition}` : topic);
