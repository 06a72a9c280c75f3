// Lists of records. Each record takes one line, which opens to show all of it.
//
// A record is the gateway's, with the name of its `log`, and in a topic with its `partition`.

import { h, localTime, logLink, timeLeft } from './elements.js';
import { LOG_NAME } from './names.js';
import { bytesView, drawPieces, expandable, lineView } from './values.js';

export const PAGE_RECORDS = 25;

export const headerOf = (record, name) => record.headers?.find(header => header.name === name)?.value;
const isKeyed = record => (record.key ?? record.key_base64) != null;
const soft = text => h('span', { class: 'soft' }, text);

/** What stands in place of a value, if the record has none. */
function absence(record) {
  if (record.deleted) return h('span', { class: 'tag' }, 'deletion of the key');
  return record.null_value && h('span', { class: 'tag plain' }, 'null');
}

// ---- Columns: a title, the class that sets the width, and the content for a record and a sought text ----

export const PARTITION = { title: 'Partition', kind: 'partition', draw: record => String(record.partition) };
export const OFFSET = { title: 'Offset', kind: 'offset', draw: record => String(record.offset) };
export const TIME = { title: 'Time', kind: 'time', draw: record => h('time', null, localTime(record.timestamp_ms)) };

export const KEY = {
  title: 'Key',
  kind: 'key',
  draw: (record, sought) => (isKeyed(record) ? lineView(record.key, record.key_base64, sought) : soft('–')),
};

export const VALUE = {
  title: 'Value',
  kind: 'value',
  draw: (record, sought) => absence(record) || lineView(record.value, record.value_base64, sought),
};

/** The time until `ms`, which `refreshDeadlines` keeps current. */
export const deadline = ms => h('time', { title: localTime(ms), 'data-deadline': ms }, timeLeft(ms));

export function refreshDeadlines() {
  for (const element of document.querySelectorAll('[data-deadline]')) {
    const text = timeLeft(Number(element.dataset.deadline));
    if (element.textContent !== text) element.textContent = text;
  }
}

// ---- An opened record ----

function headersView(record) {
  const pieces = record.headers.flatMap(({ name, value, value_base64: base64, null_value: isNull }, i) => [
    [i ? '\n' : ''], [name, 'name'], [': '],
    isNull ? ['null', 'tag plain'] : base64 == null ? [value, 'text'] : [`binary, base64 ${base64}`, 'tag plain'],
  ]);
  const log = headerOf(record, 'dead-letter-log') ?? '';
  const offset = headerOf(record, 'dead-letter-offset') ?? '';
  return [
    expandable(limits => drawPieces(pieces, limits)),
    LOG_NAME.test(log) && /^\d+$/.test(offset) && h('a', { class: 'soft', href: logLink(log, '', { from: offset }) }, 'Go to the original record'),
  ];
}

function placeView({ log, offset, compacted }) {
  const place = `${log}, offset ${offset}`;
  if (compacted) return [place, ' ', h('span', { class: 'tag plain' }, 'compacted')];
  return h('a', { href: logLink(log, '', { from: offset }) }, place);
}

function wholeView(record) {
  const entry = (title, content) => [h('dt', null, title), h('dd', { 'data-title': title }, content)];
  const moment = (title, ms) => ms != null && entry(title, h('time', { title: `${ms} ms since 1970` }, localTime(ms)));
  return h('dl', null,
    record.offset != null && entry('Place', placeView(record)),
    (record.id ?? record.id_base64) != null && entry('Id', bytesView(record.id, record.id_base64)),
    moment('Appended', record.timestamp_ms),
    moment('Kafka time', record.record_timestamp_ms),
    moment('Expires', record.expires_ms),
    moment('Due', record.due_ms),
    isKeyed(record) && entry('Key', bytesView(record.key, record.key_base64)),
    record.headers?.length > 0 && entry('Headers', headersView(record)),
    entry('Value', absence(record) || bytesView(record.value, record.value_base64, true)));
}

// ---- The list ----

export class RecordList {
  lines = h('ol');
  #columns;
  #sought;

  /** `columns` may include false, which is left out. Matches of the regular expression `sought` are marked. */
  constructor(columns, sought) {
    this.#columns = columns.filter(Boolean);
    this.#sought = sought;
    const titles = this.#columns.map(({ title, kind }) => h('span', { 'data-column': kind }, title));
    this.element = h('div', { class: 'records' }, h('div', { class: 'titles', 'aria-hidden': 'true' }, titles), this.lines);
  }

  line(record) {
    const cells = this.#columns.map(({ title, kind, draw }) =>
      h('span', { class: kind, 'data-column': kind, 'data-title': title }, draw(record, this.#sought)));
    const toggle = () => {
      if (details.childElementCount === 1) details.append(wholeView(record));
    };
    const details = h('details', { toggle }, h('summary', null, cells));
    return h('li', null, details);
  }

  add(records) {
    this.lines.append(...records.map(record => this.line(record)));
    return this;
  }
}

export const trimmedText = (from, to) =>
  (to - from === 1 ? `The record at offset ${from} was trimmed.` : `The records at offsets ${from} to ${to - 1} were trimmed.`);
