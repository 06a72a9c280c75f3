// A log's records, page by page.

import { empty, field, fill, h, localTime, logLink, notice, parseSince, TIME_ADVICE, withQuery } from './elements.js';
import { getJson, logPath, ONE_LOG, Problem } from './gateway.js';
import { KEY, OFFSET, PAGE_RECORDS, RecordList, TIME, trimmedText, VALUE } from './records.js';
import { navigate } from './view.js';

/** Reads the offsets from `from` up to `to`. One answer may end early, at the gateway's size limit. */
async function readRecords(name, from, to, signal) {
  const records = [];
  while (from < to) {
    const page = await getJson(logPath(name, '/records'), { ...ONE_LOG, from, limit: to - from, on_trimmed: 'skip', max_staleness: 0 }, signal);
    if (!page.length) break;
    records.push(...page.filter(record => record.offset < to));
    from = page.at(-1).offset + 1;
  }
  return records;
}

/** The offsets of the page that `query` asks for, and a note if it is not quite that page. */
async function choosePage(log, query, signal) {
  const { start_offset: start, next_offset: end } = log;
  const offset = name => {
    if (!/^\d+$/.test(query.get(name))) throw new Problem({ status: 400, detail: `"${name}" in the address must be an offset` });
    return Number(query.get(name));
  };
  const after = (from, note) => ({ from, to: Math.min(from + PAGE_RECORDS, end), note });
  const before = (to, note) => ({ from: Math.max(to - PAGE_RECORDS, start), to, note });
  if (query.has('since')) {
    const [first] = await getJson(logPath(log.name, '/records'), { ...ONE_LOG, since: query.get('since'), limit: 1, max_staleness: 0 }, signal);
    if (!first) return before(end, 'No record was appended since that time. These are the newest.');
    return { from: first.offset, to: Math.max(after(first.offset).to, first.offset + 1) };
  }
  if (query.has('from')) {
    const from = offset('from');
    if (from >= end) return before(end, `There is no record at offset ${query.get('from')} yet. These are the newest.`);
    return from < start ? after(start, trimmedText(from, start)) : after(from);
  }
  const to = query.has('before') ? Math.min(offset('before'), end) : end;
  return to > start ? before(to) : after(start, `The records before offset ${start} were trimmed.`);
}

function pager(log, from, to) {
  const link = (label, enabled, parameters) => {
    // A disabled link stays focusable by script, so that paging to the end doesn't lose the keyboard's place.
    const target = enabled ? { href: logLink(log.name, '', parameters) } : { role: 'link', 'aria-disabled': 'true', tabindex: -1 };
    return h('a', { class: 'button', 'data-focus': label, ...target }, label);
  };
  const older = from > log.start_offset;
  const newer = to < log.next_offset;
  return h('div', { class: 'row spread' },
    h('p', { class: 'soft' }, `Offsets ${from} to ${to - 1}`),
    h('nav', { class: 'row', 'aria-label': 'Pages' },
      link('Oldest', older, { from: log.start_offset }), link('Older', older, { before: from }),
      link('Newer', newer, { from: to }), link('Newest', true, {})));
}

export function jumpForms(address, query) {
  const since = query.get('since') ?? '';
  const time = { id: 'since', placeholder: '10m or 2025-01-31 14:00', value: /^\d+$/.test(since) ? localTime(Number(since)) : since };
  return h('div', { class: 'row jump' },
    field('Offset', 'Go', { id: 'from', inputmode: 'numeric', value: query.get('from') }, text => {
      if (!/^\d+$/.test(text)) return 'Enter a whole number.';
      navigate(withQuery(address, { from: text }));
    }),
    field('Time', 'Go', time, text => {
      if (!parseSince(text)) return TIME_ADVICE;
      navigate(withQuery(address, { since: parseSince(text) }));
    }));
}

export async function showRecords(log, content, signal, query) {
  const { from, to, note } = await choosePage(log, query, signal);
  const records = await readRecords(log.name, from, to, signal);
  const compacted = log.table && log.start_offset > 0 && notice(`The records before offset ${log.start_offset} are compacted. `,
    h('a', { href: logLink(log.name, 'search') }, 'Search'), ' includes those that were kept.');
  if (!records.length) {
    const why = log.next_offset ? 'These records have been trimmed. ' : 'This log has no records yet. ';
    fill(content, compacted, empty(why, h('a', { href: logLink(log.name, 'live') }, 'Wait for new ones')));
    return;
  }
  const pages = () => pager(log, records[0].offset, records.at(-1).offset + 1);
  fill(content,
    note && notice(note),
    records[0].offset === log.start_offset && compacted,
    pages(),
    new RecordList([OFFSET, TIME, KEY, VALUE]).add(records.map(record => ({ ...record, log: log.name }))).element,
    records.length > 15 && pages());
}
