// A topic's figures, partitions and settings.

import { atLeast, lastAppend, recordsView } from './catalog.js';
import { command, h, logLink, notice, plural, size, table, topicLink, visible, withCommands } from './elements.js';
import { topicPath } from './gateway.js';
import { sizeOf } from './names.js';
import { showPolled } from './view.js';

const PAGE_PARTITIONS = 100;

export function topicSummary(topic) {
  return [
    `${plural(topic.partition_count, 'partition')} in ${plural(topic.spread.length, 'group')}`,
    `${atLeast(topic)}${plural(topic.records, 'record')}`,
    ...(topic.rows == null ? [] : [plural(topic.rows, 'row')]),
    size(topic.bytes),
  ].join(', ');
}

export function topicNotices(topic) {
  const uncounted = topic.uncounted_partitions.length;
  const error = topic.partitions.find(partition => partition.error)?.error;
  return [
    topic.state !== 'ready' && notice(`A change of this topic is unfinished: ${topic.state}. If it was interrupted, repeat it.`),
    uncounted > 0 && notice(`These figures leave out ${plural(uncounted, 'partition')}`, error ? [': ', withCommands(error)] : '.'),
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

/** `described` is called with each later description of the topic. */
export function showPartitions({ name }, content, signal, query, described) {
  const from = Math.max(parseInt(query.get('from')) || 0, 0);
  const page = (label, first) => h('a', { class: 'button', 'data-focus': label, href: topicLink(name, 'partitions', { from: first }) }, label);
  return showPolled(topicPath(name), content, signal, topic => {
    const settings = Object.entries(topic.settings);
    described(topic);
    return [
      topicNotices(topic),
      table(PARTITION_COLUMNS, topic.partitions.slice(from, from + PAGE_PARTITIONS)),
      (from > 0 || topic.partition_count > PAGE_PARTITIONS) && h('nav', { class: 'row', 'aria-label': 'Pages' },
        from > 0 && page('Previous', Math.max(from - PAGE_PARTITIONS, 0)),
        from + PAGE_PARTITIONS < topic.partition_count && page('Next', from + PAGE_PARTITIONS)),
      settings.length > 0 && [h('h2', null, 'Settings'), h('p', { class: 'row' }, settings.map(([key, value]) => command(visible(`${key}=${value}`))))],
    ];
  });
}
