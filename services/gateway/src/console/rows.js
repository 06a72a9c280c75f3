// The rows of a table, or of all partitions of a compacted topic.

import { command, empty, field, fill, h, logLink, notice, topicLink, withQuery } from './elements.js';
import { getJson, logPath, ONE_LOG, topicPath } from './gateway.js';
import { logName, partitionOf } from './names.js';
import { deadline, headerOf, KEY, OFFSET, PAGE_RECORDS, PARTITION, RecordList, TIME, VALUE } from './records.js';
import { hasKey, keyBytes } from './values.js';
import { navigate } from './view.js';

/** A path with the parameter `prefix`. URLSearchParams can't write bytes that are not UTF-8. */
function withPrefix(path, text, parameters) {
  const encoded = keyBytes(text).map(byte => `%${byte.toString(16).padStart(2, '0')}`).join('');
  const rest = withQuery('', parameters).slice(1);
  return `${path}?prefix=${encoded}${rest && `&${rest}`}`;
}

/** The forms that lead to `address` with a key or a prefix. */
export function rowForms(address, query) {
  const form = (label, action, id) => field(label, action, { id, value: query.get(id) }, (_, typed) =>
    navigate(`${address}?${new URLSearchParams({ [id]: typed })}`));
  return [
    h('div', { class: 'row jump' }, form('Key', 'Look up', 'key'), form('Prefix', 'List', 'prefix')),
    h('small', null, 'Write any byte as ', command('\\xFF'), ', and a backslash as ', command('\\\\'), '.'),
  ];
}

/** When a row expires, or in a schedule, when it is due. Null if that never happens. */
function deadlineOf(row, table) {
  const date = table.schedule && headerOf(row, 'schedule-at');
  if (date) return Number(date);
  const ttlMs = row.ttl_ms ?? table.default_ttl_ms;
  return ttlMs ? row.timestamp_ms + ttlMs : null;
}

/** Adds to a row what its log knows about it. */
function completed(row, log) {
  const times = { [log.table.schedule ? 'due_ms' : 'expires_ms']: deadlineOf(row, log.table) };
  return { ...row, ...times, log: log.name, compacted: row.offset < log.start_offset, is_paused: log.table.schedule && log.table.expiry_off };
}

function expiryView(row) {
  const ms = row.due_ms ?? row.expires_ms;
  if (ms == null) return h('span', { class: 'soft' }, 'never');
  return row.is_paused ? h('span', { class: 'warning' }, 'paused') : deadline(ms);
}

/** The rows are at `path` with the parameters `scope`, and this view at `address`. `logs` are by partition, and `unit` is what they form. */
async function showRows({ path, scope, address, logs, unit }, content, signal, query) {
  const key = query.get('key');
  const prefix = query.get('prefix') ?? '';
  const page = query.get('page');
  // A key sorts first among those that it is a prefix of. Unlike /row, a scan also returns the time and the headers.
  const range = key == null ? { page, limit: PAGE_RECORDS } : { limit: 1 };
  const answer = await getJson(withPrefix(path, key ?? prefix, { ...scope, ...range, max_staleness: 0 }), {}, signal);
  const [first] = logs;
  // A partition may have been added since the topic was described.
  const logOf = ({ partition = 0 }) => logs[partition] ?? { ...first, name: logName(first.name, partition), start_offset: 0 };
  const rows = answer.rows.filter(row => key == null || hasKey(row, keyBytes(key))).map(row => completed(row, logOf(row)));
  const expires = rows.some(row => (row.due_ms ?? row.expires_ms) != null);
  const expiry = expires && { title: first.table.schedule ? 'Due' : 'Expires', kind: 'deadline', draw: expiryView };
  const list = new RecordList([logs.length > 1 && PARTITION, OFFSET, TIME, KEY, VALUE, expiry]).add(rows);
  if (key != null) list.element.querySelector('details')?.setAttribute('open', '');

  const elsewhere = unit === 'partition' ? ' in this partition. Another partition of the topic may have it' : '';
  const noneListed = page ? 'There are no more rows.' : prefix ? `No key of this ${unit} begins like this.` : `This ${unit} has no rows.`;
  const next = key == null && answer.next_page;
  const link = (label, parameters) => h('a', { class: 'button', 'data-focus': label, href: withQuery(address, parameters) }, label);
  fill(content,
    rows.some(row => row.is_paused) &&
      notice('The delivery is paused, because expiry is off. ', command('quorate log table-limits --help'), ' explains how to turn it on.'),
    rows.length ? list.element : empty(key == null ? noneListed : `This key has no row${elsewhere}.`),
    (page || next) && h('nav', { class: 'row', 'aria-label': 'Pages' }, page && link('First', { prefix }), next && link('Next', { prefix, page: next })));
}

export async function showLogRows(log, content, signal, query) {
  if (!log.table) {
    fill(content, empty('This log is not a table. To create one: ', command('quorate log create users --table')));
    return;
  }
  const unit = partitionOf(log) ? 'partition' : 'table';
  await showRows({ path: logPath(log.name, '/rows'), scope: ONE_LOG, address: logLink(log.name, 'rows'), logs: [log], unit }, content, signal, query);
}

export async function showTopicRows(topic, content, signal, query) {
  if (topic.rows == null) {
    fill(content, empty('This topic is not compacted, so it has no rows.'));
    return;
  }
  const logs = topic.partitions.map(({ log }) => log);
  await showRows({ path: topicPath(topic.name, '/rows'), address: topicLink(topic.name, 'rows'), logs, unit: 'topic' }, content, signal, query);
}
