// The console's views of topics: the rows of the overview, a topic's page, and the charts of lag. Nothing here sends a request.

import { age, command, count, empty, fill, h, logLink, notice, plural, size, table, topicLink, visible, withQuery } from './elements.js';

const PAGE_PARTITIONS = 100;
/** A cell names this many consumers or workers, and counts the others. */
const LISTED_NAMES = 3;
const CHART = { width: 120, height: 30, bars: 40, samples: 100 };

// ---- The stored form of topics, as in proto/src/topics.rs ----

const isInternal = name => /^_(kafka|locks|quorate)\//.test(name);
const topicId = log => log.attributes?.['kafka.id'];
const isCompacted = log => log.table && log.attributes?.['kafka.config.cleanup.policy'] !== 'delete';
const partitionCount = log => Number(log.attributes?.['kafka.partitions'] ?? 1);

/** The topic's name and id and the partition's number, if this log is one partition of several. */
export function partitionOf(log) {
  if (partitionCount(log) > 1) return { topic: log.name, id: topicId(log), index: 0 };
  const [, topic, index] = /^(.+)\/([1-9]\d{0,3})$/.exec(log.name) ?? [];
  const id = log.attributes?.['kafka.partition_of'];
  return topic && id && { topic, id, index: Number(index) };
}

export const sizeOf = log => log.stored_bytes + (log.table?.bytes ?? 0);

// ---- The overview ----

const total = (items, number) => items.reduce((sum, item) => sum + number(item), 0);
const kindOf = log => (topicId(log) ? 'topic' : partitionOf(log) ? 'partition' : log.table ? 'table' : 'log');
const recordsView = (records, rows) => [count(records), rows != null && h('small', null, plural(rows, 'row'))];

function lastAppend(logs) {
  const newest = Math.max(0, ...logs.filter(log => log.next_offset).map(log => log.last_timestamp_ms));
  return newest ? `${age(newest)} ago` : 'never';
}

/** The first few of these items, and the number of the others. */
function shortList(items, draw) {
  if (!items.length) return h('span', { class: 'soft' }, '–');
  return [
    h('ul', null, items.slice(0, LISTED_NAMES).map(item => h('li', null, draw(item)))),
    items.length > LISTED_NAMES && h('small', null, `and ${count(items.length - LISTED_NAMES)} more`),
  ];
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
      entry.cells = { kind: h('div', null, kind), records: h('div'), size: h('div'), appended: h('div'), consumers: h('div', null, '…') };
      showTotals(entry, entry.logs);
    }
    return taken;
  }
}

const entryLink = ({ name, kind }) => (kind === 'topic' ? topicLink(name) : logLink(name, kind === 'table' ? 'rows' : ''));

export const entryColumns = [
  ['Name', entry => h('a', { href: entryLink(entry), 'data-focus': `log ${entry.name}` }, entry.name)],
  ['Kind', ({ cells }) => cells.kind, 'kind'],
  ['Records', ({ cells }) => cells.records, 'number'],
  ['Size', ({ cells }) => cells.size, 'number'],
  ['Last append', ({ cells }) => cells.appended, 'number'],
  ['Consumers and lag', ({ cells }) => cells.consumers],
];

/** What precedes a figure that leaves out partitions. */
const atLeast = topic => (topic.uncounted_partitions.length ? 'at least ' : '');

/** Completes a row with the description of its topic. A log that has workers turns out to be a queue. */
export function showConsumers(entry, topic) {
  const { cells } = entry;
  const groups = [...topic.consumer_groups].sort((a, b) => b.lag - a.lag);
  if (entry.kind === 'log' && !isInternal(entry.name) && groups.some(({ kind }) => kind === 'cursor')) fill(cells.kind, 'queue');
  if (topic.uncounted_partitions.length) cells.kind.append(h('small', { class: 'warning' }, `${count(topic.uncounted_partitions.length)} missing`));
  showTotals(entry, topic.partitions.flatMap(({ log }) => log ?? []));
  fill(cells.consumers, shortList(groups, ({ name, lag }) => `${name}: ${atLeast(topic)}${count(lag)}`));
}

// ---- Charts ----

function svg(tag, attributes, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return fill(element, children);
}

const chart = (label, ...shapes) =>
  svg('svg', { class: 'chart', role: 'img', viewBox: `0 0 ${CHART.width} ${CHART.height}`, preserveAspectRatio: 'none' }, svg('title', {}, label), shapes);

/** The lag of each consumer since the view was opened. The cluster keeps no history of it. */
export class LagHistory {
  #samples = new Map();

  /** `lags` are [name, lag]. Consumers that it lacks are forgotten. */
  add(lags) {
    const longer = ([name, lag]) => [name, [...(this.#samples.get(name) ?? []), { at: Date.now(), lag }].slice(-CHART.samples)];
    this.#samples = new Map(lags.map(longer));
  }

  chart(name) {
    const samples = this.#samples.get(name);
    const first = samples[0];
    const last = samples.at(-1);
    const highest = Math.max(...samples.map(({ lag }) => lag));
    const y = ({ lag }) => CHART.height * (1 - lag / (highest || 1));
    const x = ({ at }) => CHART.width * (at - first.at) / (last.at - first.at || 1);
    const points = [...samples.map(sample => `${x(sample)},${y(sample)}`), `${CHART.width},${y(last)}`].join(' ');
    const change = (last.lag - first.lag).toLocaleString('en', { signDisplay: 'exceptZero' });
    return [
      chart(`The lag went from ${count(first.lag)} to ${count(last.lag)}, and was at most ${count(highest)}`,
        svg('polygon', { class: 'area', points: `0,${CHART.height} ${points} ${CHART.width},${CHART.height}` }),
        svg('polyline', { class: 'line', points })),
      h('small', null, samples.length > 1 ? `${change === '0' ? '±0' : change} in ${age(first.at)}` : 'measuring …'),
    ];
  }
}

const worstOf = partitions => partitions.reduce((worst, partition) => (partition.lag > worst.lag ? partition : worst));

/** A bar for each partition, or for the worst of several neighbours. One that is not counted leaves a gap. */
function partitionBars(partitions, all) {
  const perBar = Math.ceil(all / CHART.bars);
  const step = CHART.width / Math.ceil(all / perBar);
  const worst = worstOf(partitions);
  const label = ({ partition, lag }) => `${count(lag)} in partition ${partition}`;
  const slots = [];
  for (const one of partitions) (slots[Math.floor(one.partition / perBar)] ??= []).push(one);
  const bars = slots.map(worstOf).map((one, slot) => {
    const height = one.lag && Math.max(CHART.height * one.lag / worst.lag, 1);
    const column = { x: slot * step, width: step - 1 };
    return svg('g', {}, svg('title', {}, label(one)),
      svg('rect', { class: 'track', ...column, height: CHART.height }),
      svg('rect', { class: 'bar', ...column, y: CHART.height - height, height }));
  });
  return [chart('The lag of each partition', bars), worst.lag > 0 && h('small', null, label(worst))];
}

// ---- A topic's page ----

export function topicSummary(topic) {
  return [
    `${plural(topic.partition_count, 'partition')} in ${plural(topic.spread.length, 'group')}`,
    `${atLeast(topic)}${plural(topic.records, 'record')}`,
    ...(topic.rows == null ? [] : [plural(topic.rows, 'row')]),
    size(topic.bytes),
  ].join(', ');
}

const groupKey = ({ kind, name }) => `${kind} ${name}`;
const cursorsOf = group => group.partitions.flatMap(({ cursor }) => cursor ?? []);

function groupColumns(topic, lags) {
  const warning = (number, text) => number > 0 && h('small', { class: 'warning' }, text(number));
  return [
    ['Consumer group', ({ name, kind }) => [h('span', null, name), kind === 'kafka' && h('small', null, 'Kafka')]],
    ['Lag', group => [
      `${atLeast(topic)}${plural(group.lag, 'record')}`,
      warning(total(cursorsOf(group), cursor => cursor.missed_records), missed => `${count(missed)} trimmed unread`),
      warning(total(cursorsOf(group), cursor => cursor.dead_letters), moved => plural(moved, 'dead letter')),
    ], 'number'],
    ['Trend', group => (topic.uncounted_partitions.length ? '–' : lags.chart(groupKey(group)))],
    ['By partition', group => partitionBars(group.partitions, topic.partition_count)],
    ['Oldest waiting', group => {
      const times = cursorsOf(group).flatMap(cursor => cursor.oldest_ms ?? []);
      return times.length ? age(Math.min(...times)) : '–';
    }, 'number'],
    ['Workers', group => {
      const claims = cursorsOf(group).flatMap(cursor => cursor.claims).filter(claim => claim.lease_left_ms);
      return shortList([...new Set(claims.map(claim => claim.worker || 'unnamed'))], name => h('bdi', { class: 'data' }, visible(name)));
    }],
  ];
}

const ofLog = draw => ({ log }) => (log ? draw(log) : '–');

const PARTITION_COLUMNS = [
  ['Partition', ({ partition }) => h('span', null, String(partition))],
  ['Log', ({ log, state }) => (log ? h('a', { href: logLink(log.name), 'data-focus': `partition ${log.name}` }, log.name) : h('span', { class: 'tag' }, state))],
  ['Group', ofLog(log => String(log.group)), 'number'],
  ['Records', ofLog(log => recordsView(log.records, log.table?.keys)), 'number'],
  ['Size', ofLog(log => size(sizeOf(log))), 'number'],
  ['Last append', ofLog(log => lastAppend([log])), 'number'],
];

/** Draws a description, with the partitions from `from` on, and adds its lag to `lags`. */
export function topicView(topic, lags, from) {
  const groups = topic.consumer_groups;
  const uncounted = topic.uncounted_partitions.length;
  // A sum that leaves out partitions would look like progress.
  if (!uncounted) lags.add(groups.map(group => [groupKey(group), group.lag]));
  const error = topic.partitions.find(partition => partition.error)?.error;
  const settings = Object.entries(topic.settings);
  const page = (label, first) => h('a', { class: 'button', 'data-focus': label, href: withQuery(topicLink(topic.name), { from: first }) }, label);
  return [
    topic.state !== 'ready' && notice(`A change of this topic is unfinished: ${topic.state}. If it was interrupted, repeat it.`),
    uncounted > 0 && notice(`These figures leave out ${plural(uncounted, 'partition')}`,
      error ? [': ', error.split('`').map((part, i) => (i % 2 ? command(part) : visible(part)))] : '.'),
    h('h2', null, 'Consumer groups'),
    groups.length
      ? table(groupColumns(topic, lags), groups)
      : empty('This topic has no consumers. To start one: ', command('quorate topic consume')),
    h('h2', null, 'Partitions'),
    table(PARTITION_COLUMNS, topic.partitions.slice(from, from + PAGE_PARTITIONS)),
    (from > 0 || topic.partition_count > PAGE_PARTITIONS) && h('nav', { class: 'row', 'aria-label': 'Pages' },
      from > 0 && page('Previous', Math.max(from - PAGE_PARTITIONS, 0)),
      from + PAGE_PARTITIONS < topic.partition_count && page('Next', from + PAGE_PARTITIONS)),
    settings.length > 0 && [h('h2', null, 'Settings'), h('p', { class: 'row' }, settings.map(([name, value]) => command(visible(`${name}=${value}`))))],
  ];
}
