// The rows of the overview. Nothing here sends a request.

import { age, count, fill, h, logLink, plural, shortList, size, topicLink, total } from './elements.js';
import { isCompacted, isInternal, partitionCount, partitionOf, sizeOf, topicId } from './names.js';

const kindOf = log => (topicId(log) ? 'topic' : partitionOf(log) ? 'partition' : log.table?.schedule ? 'schedule' : log.table ? 'table' : 'log');
export const recordsView = (records, rows) => [count(records), rows != null && h('small', null, plural(rows, 'row'))];

export function lastAppend(logs) {
  const newest = Math.max(0, ...logs.filter(log => log.next_offset).map(log => log.last_timestamp_ms));
  return newest ? `${age(newest)} ago` : 'never';
}

function showTotals({ cells }, logs) {
  fill(cells.records, recordsView(total(logs, log => log.records), logs[0]?.table && total(logs, log => log.table?.keys ?? 0)));
  fill(cells.size, size(total(logs, sizeOf)));
  fill(cells.appended, lastAppend(logs));
}

/** Turns the logs that a search finds into rows. A topic has one row, and internal logs have none unless they are asked for. */
export class Catalog {
  /** The number of internal logs that were left out. */
  internal = 0;
  #text;
  #entries = [];
  #topics = new Map();

  constructor(text) {
    this.#text = text;
  }

  /** The number of rows that have not been taken. */
  get waiting() {
    return this.#entries.length;
  }

  /** Logs arrive by name, so a topic's first log comes before its other partitions. */
  add(log) {
    const partition = partitionOf(log);
    const topic = partition && this.#topics.get(partition.topic);
    if (isInternal(log.name) && !this.#text.startsWith('_')) this.internal++;
    else if (topic && topicId(topic.logs[0]) === partition.id) topic.logs.push(log);
    else {
      const entry = { name: log.name, kind: kindOf(log), logs: [log] };
      this.#entries.push(entry);
      if (entry.kind === 'topic') this.#topics.set(log.name, entry);
    }
  }

  /** The next rows. Without a search text, topics come first, and then tables. */
  take(limit) {
    const rank = ({ kind }) => ['table', 'topic'].indexOf(kind);
    if (!this.#text) this.#entries.sort((a, b) => rank(b) - rank(a));
    const taken = this.#entries.splice(0, limit);
    for (const entry of taken) {
      const [first] = entry.logs;
      const kind = entry.kind === 'topic'
        ? [isCompacted(first) ? 'compacted topic' : 'topic', h('small', null, plural(partitionCount(first), 'partition'))]
        : entry.kind;
      entry.cells = {
        link: h('a', { href: entryLink(entry), 'data-focus': `log ${entry.name}` }, entry.name),
        kind: h('div', null, kind),
        records: h('div'),
        size: h('div'),
        appended: h('div'),
        consumers: h('div', null, '…'),
      };
      showTotals(entry, entry.logs);
    }
    return taken;
  }
}

const OPENING_TABS = { table: 'rows', schedule: 'rows', queue: 'cursors' };
const entryLink = ({ name, kind }) => (kind === 'topic' ? topicLink(name) : logLink(name, OPENING_TABS[kind]));

export const entryColumns = [
  ['Name', ({ cells }) => cells.link],
  ['Kind', ({ cells }) => cells.kind, 'kind'],
  ['Records', ({ cells }) => cells.records, 'number'],
  ['Size', ({ cells }) => cells.size, 'number'],
  ['Last append', ({ cells }) => cells.appended, 'number'],
  ['Consumers and lag', ({ cells }) => cells.consumers],
];

/** What precedes a figure that leaves out partitions. */
export const atLeast = topic => (topic.uncounted_partitions.length ? 'at least ' : '');

/** Completes a row with the description of its topic. A log that has workers turns out to be a queue. */
export function showConsumers(entry, topic) {
  const { cells } = entry;
  const groups = [...topic.consumer_groups].sort((a, b) => b.lag - a.lag);
  if (entry.kind === 'log' && !isInternal(entry.name) && groups.some(({ kind }) => kind === 'cursor')) {
    fill(cells.kind, 'queue');
    cells.link.href = entryLink({ name: entry.name, kind: 'queue' });
  }
  if (topic.uncounted_partitions.length) cells.kind.append(h('small', { class: 'warning' }, `${count(topic.uncounted_partitions.length)} missing`));
  showTotals(entry, topic.partitions.flatMap(({ log }) => log ?? []));
  fill(cells.consumers, shortList(groups, ({ name, lag }) => `${name}: ${atLeast(topic)}${count(lag)}`));
}
