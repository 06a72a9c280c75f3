// The search among the records of a topic or a log: its form, its progress and its results.

import { button, count, empty, fill, h, localTime, notice, parseMoment, parseSince, plural, TIME_ADVICE, withCommands, withQuery } from './elements.js';
import { Problem } from './gateway.js';
import { KEY, OFFSET, PAGE_RECORDS, PARTITION, RecordList, TIME, VALUE } from './records.js';
import { Scanner } from './scanner.js';
import { bytesOf, hasKey, keyBytes } from './values.js';
import { navigate, report } from './view.js';

/** A notice names this many partitions, and explains fewer. */
const UNREAD = { named: 20, explained: 3 };

const FIELDS = [
  { name: 'key', label: 'Key', placeholder: 'the whole key' },
  { name: 'text', label: 'Text', placeholder: 'in key, value or headers' },
  { name: 'since', label: 'From', placeholder: '10m or 14:00', isTime: true },
  { name: 'until', label: 'Until', placeholder: '2025-01-31 14:00', isTime: true },
];

/** The form that leads to `address` with a search. */
export function searchForm(address, query) {
  const inputs = FIELDS.map(({ name, placeholder, isTime }) => {
    const value = query.get(name) ?? '';
    return h('input', {
      id: name, placeholder, autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', 'data-focus': name,
      value: isTime && /^\d+$/.test(value) ? localTime(Number(value)) : value,
      input: event => event.target.setCustomValidity(''),
    });
  });
  const submit = event => {
    event.preventDefault();
    const parameters = {};
    for (const [i, { name, isTime }] of FIELDS.entries()) {
      const typed = isTime ? inputs[i].value.trim() : inputs[i].value;
      parameters[name] = isTime && typed ? parseSince(typed) : typed;
      inputs[i].setCustomValidity(parameters[name] === null ? TIME_ADVICE : '');
    }
    if (event.target.reportValidity()) navigate(withQuery(address, parameters));
  };
  return h('form', { class: 'search', role: 'search', submit },
    FIELDS.map(({ label }, i) => h('label', null, label, inputs[i])),
    h('button', { 'data-focus': 'Search' }, 'Search'));
}

/** Text in binary data is found too. */
const textOf = (text, base64) => (base64 == null ? text ?? '' : new TextDecoder().decode(bytesOf(null, base64)));

function textsOf(record) {
  const headers = (record.headers ?? []).flatMap(header => [header.name, textOf(header.value, header.value_base64)]);
  return [textOf(record.key, record.key_base64), textOf(record.value, record.value_base64), ...headers];
}

function momentIn(query, name) {
  if (!query.get(name)) return null;
  const ms = parseMoment(query.get(name));
  if (ms === null) throw new Problem({ status: 400, detail: `"${name}" in the address must be an age or a time` });
  return ms;
}

function unreadView(unread) {
  if (!unread.length) return null;
  const named = unread.slice(0, UNREAD.named).map(({ partition }) => partition).join(', ');
  const others = unread.length > UNREAD.named ? ` and ${count(unread.length - UNREAD.named)} more` : '';
  return h('div', { class: 'notice' },
    h('p', null, `Records of ${unread.length > 1 ? 'partitions' : 'partition'} ${named}${others} are missing here.`),
    h('ul', null, unread.slice(0, UNREAD.explained).map(({ partition, problem }) =>
      h('li', { class: 'soft' }, h('b', null, `${partition}: `), withCommands(problem)))));
}

/**
 * Runs a scanner, and adds its matches to `list`, a page at a time. The user can cancel it, and let it continue.
 * `isSearch`: the user has asked for a key or a text.
 */
export function scannerView(scanner, list, isSearch, signal) {
  const status = h('p', { class: 'soft', role: 'status' });
  const unread = h('div');
  const failure = h('div');
  let found = 0;
  let running = null;

  function progress() {
    const { reachedMs } = scanner;
    const matches = `${count(found)} ${found === 1 ? 'match' : 'matches'} in ${plural(scanner.spent.records, 'record')}`;
    const result = isSearch ? matches : plural(found, 'record');
    if (reachedMs === null && scanner.unread.length) return `${result}. Some could not be read.`;
    if (reachedMs === null) return `${result}. ${isSearch ? 'The search is complete' : 'There are no others'}.`;
    if (!isSearch && found) return `${result}, newest first.`;
    return scanner.spent.records ? `${result}, searched back to ${localTime(reachedMs)}.` : 'No record has been read.';
  }

  function showProgress(state) {
    fill(status, state, progress());
    fill(unread, unreadView(scanner.unread));
    // Screen readers get only the result.
    status.ariaBusy = String(Boolean(running));
    const label = running ? 'Cancel' : isSearch ? 'Search further' : 'Show older';
    for (const control of [above, below]) {
      if (control.textContent !== label) fill(control, label);
    }
    above.hidden = !running && scanner.reachedMs === null;
    below.hidden = above.hidden || found < PAGE_RECORDS;
  }

  async function run() {
    running = new AbortController();
    const cancelled = running.signal;
    fill(failure);
    showProgress('Reading … ');
    try {
      for await (const matches of scanner.run(PAGE_RECORDS, cancelled)) {
        found += matches.length;
        list.add(matches);
        if (!matches.length) showProgress('Reading … ');
      }
    } catch (error) {
      report(error, failure, cancelled);
    }
    running = null;
    showProgress(cancelled.aborted && 'Cancelled. ');
  }

  const cancelOrContinue = () => (running ? running.abort() : run());
  const above = button('', cancelOrContinue);
  const below = button('', cancelOrContinue);
  signal.addEventListener('abort', () => running?.abort());
  run();
  return [unread, h('div', { class: 'row spread progress' }, status, above), failure, list.element, h('p', { class: 'more' }, below)];
}

/** Shows the newest records of these partitions that match the search in `query`. */
export function showSearch(partitions, content, signal, query) {
  const key = query.get('key') ? keyBytes(query.get('key')) : null;
  const sought = query.get('text') ? new RegExp(query.get('text').replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'), 'iu') : null;
  const test = record => (!key || hasKey(record, key)) && (!sought || textsOf(record).some(text => sought.test(text)));
  const scanner = new Scanner(partitions, { test, sinceMs: momentIn(query, 'since'), untilMs: momentIn(query, 'until') });
  if (partitions.every(({ log }) => log?.next_offset === 0)) {
    fill(content, empty('There are no records yet.'));
    return;
  }
  const list = new RecordList([partitions.length > 1 && PARTITION, OFFSET, TIME, KEY, VALUE], sought);
  fill(content,
    partitions.some(({ log }) => log?.archive_reads && log.start_offset > 0) && notice('Records that are only in the archive are left out.'),
    scannerView(scanner, list, Boolean(key || sought), signal));
}
