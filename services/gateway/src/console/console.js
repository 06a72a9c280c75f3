// The gateway's read-only console.
//
// Everything that comes from the cluster reaches the page as text nodes, never as markup. Requests are GETs to
// relative URLs, so the console works under a proxy's prefix. The view is in the URL's fragment:
//
//   #/?q=TEXT                                     search the topics, tables, queues and logs
//   #/topics/NAME                                 the partitions and consumer groups of a topic
//   #/logs/NAME?from=N, ?before=N, ?since=TIME    a page of records; without a parameter, the newest
//   #/logs/NAME/rows?key=KEY, ?prefix=TEXT&page=…  the row of one key of a table, or a page of its rows
//   #/logs/NAME/live, #/logs/NAME/cursors

import {
  age, button, command, count, empty, field, fill, focusable, focusKey, h, localTime, logLink, notice, parseSince, plural, size, table,
  topicLink, visible, withQuery,
} from './elements.js';
import { Catalog, entryColumns, LagHistory, partitionOf, showConsumers, sizeOf, topicSummary, topicView } from './topics.js';

const PAGE_RECORDS = 25;
const PAGE_LOGS = 100;
/** A search reads at most this many pages of names before it asks whether to continue. */
const SEARCH_PAGES = 20;
const SEARCH_PAGE_LOGS = 1000;
const SEARCH_DELAY_MS = 200;
/** The live view keeps the newest events within both limits. */
const LIVE_EVENTS = 200;
const LIVE_CHARACTERS = 8 << 20;
const LIVE_PAINT_MS = 200;
/** The gateway sends an event at least every 5 s, so a stream that is silent for this long is broken. */
const LIVE_SILENCE_MS = 20_000;
const MAX_BACKOFF_MS = 8000;
const POLL_MS = 3000;
/** The list asks for the consumers of this many rows at a time. A browser has six connections. */
const LIST_REQUESTS = 4;
const MAX_CURSORS = 500;
/** Longer values are cut off until the user asks for all. */
const PREVIEW = { characters: 2000, lines: 30, bytes: 128 };
/** Without a limit, the indentation of deeply nested JSON grows quadratically. */
const MAX_INDENT = 16;
const LOG_NAME = /^[\w./:@{}-]{1,255}$/;

/** Kept in memory only. */
let token = null;
let formatJson = true;

// ---- Records as text ----

const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"(?:\s*:)?|\{\s*\}|\[\s*\]|[{}[\],]|[^\s{}[\],]+/g;

function isJsonDocument(text) {
  if (!/^\s*[{[]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Indents valid JSON, as [text, class]. Tokens are copied, so numbers, escapes and duplicate keys stay as stored. */
function* indented(json) {
  let depth = 0;
  const newline = () => `\n${'  '.repeat(Math.min(depth, MAX_INDENT))}`;
  for (const [part] of json.matchAll(JSON_TOKEN)) {
    if (part === '{' || part === '[') {
      depth++;
      yield [part + newline()];
    } else if (part === '}' || part === ']') {
      depth--;
      yield [newline() + part];
    } else if (part === ',') yield [part + newline()];
    else if ('{['.includes(part[0])) yield [part[0] + part.at(-1)];
    else if (part[0] !== '"') yield [part, 'literal'];
    else if (part.endsWith(':')) yield* [[part.slice(0, -1).trimEnd(), 'name'], [': ']];
    else yield [part, 'string'];
  }
}

/** Draws [text, class] pieces up to a limit. Returns the nodes, and whether anything was left out. */
function drawPieces(pieces, { characters, lines }) {
  const nodes = [];
  for (const [text, kind] of pieces) {
    const rows = text.slice(0, characters).split('\n').slice(0, lines);
    const shown = rows.join('\n').replace(/[\ud800-\udbff]$/, '');
    nodes.push(kind ? h('span', { class: kind }, visible(shown)) : visible(shown));
    if (shown.length < text.length) return [nodes, true];
    characters -= shown.length;
    lines -= rows.length - 1;
  }
  return [nodes, false];
}

/** `draw(limits)` returns nodes and whether they are cut off. If so, a button shows everything. */
function expandable(draw) {
  const [nodes, cut] = draw(PREVIEW);
  const content = h('div', { class: 'data' }, nodes, cut && ' …');
  if (!cut) return content;
  let all = false;
  const toggle = button('Show all', () => {
    all = !all;
    fill(content, all ? draw({ characters: Infinity, lines: Infinity, bytes: Infinity })[0] : [nodes, ' …']);
    fill(toggle, all ? 'Show less' : 'Show all');
  });
  return [content, toggle];
}

/** A key or value, which the gateway sends either as text or in base64. */
function bytesView(text, base64, asJson = false) {
  if (base64 != null) {
    const binary = atob(base64);
    const hex = limit => Array.from(binary.slice(0, limit), byte => byte.charCodeAt(0).toString(16).padStart(2, '0')).join(' ');
    return [
      h('span', { class: 'tag plain' }, `binary, ${plural(binary.length, 'byte')}`),
      expandable(({ bytes }) => [hex(bytes), binary.length > bytes]),
    ];
  }
  if (!text) return h('span', { class: 'tag plain' }, 'empty');
  const isJson = asJson && isJsonDocument(text);
  return expandable(limits => drawPieces(isJson ? indented(text) : [[text]], limits));
}

function headersView(headers) {
  const pieces = headers.flatMap(({ name, value, value_base64: base64, null_value: isNull }, i) => [
    [i ? '\n' : ''], [name, 'name'], [': '],
    isNull ? ['null', 'tag plain'] : base64 == null ? [value, 'text'] : [`binary, base64 ${base64}`, 'tag plain'],
  ]);
  const [log, offset] = ['dead-letter-log', 'dead-letter-offset'].map(name => headers.find(header => header.name === name)?.value ?? '');
  return [
    expandable(limits => drawPieces(pieces, limits)),
    LOG_NAME.test(log) && /^\d+$/.test(offset) && h('a', { class: 'soft', href: logLink(log, '', { from: offset }) }, 'Go to the original record'),
  ];
}

function recordView(log, record) {
  const entry = (title, content) => [h('dt', null, title), h('dd', { class: title.toLowerCase() }, content)];
  return h('li', { class: 'record' },
    h('div', null,
      h('a', { class: 'offset', href: logLink(log, '', { from: record.offset }), 'aria-label': `Offset ${record.offset}` }, String(record.offset)),
      h('time', { title: `${record.timestamp_ms} ms since 1970` }, localTime(record.timestamp_ms)),
      record.record_timestamp_ms != null && h('time', { class: 'produced', title: `The producer's timestamp: ${record.record_timestamp_ms} ms since 1970` },
        `Kafka: ${localTime(record.record_timestamp_ms)}`)),
    h('dl', null,
      (record.key ?? record.key_base64) != null && entry('Key', bytesView(record.key, record.key_base64)),
      record.headers?.length > 0 && entry('Headers', headersView(record.headers)),
      entry('Value', record.deleted
        ? h('span', { class: 'tag' }, 'deletion of the key')
        : record.null_value ? h('span', { class: 'tag plain' }, 'null') : bytesView(record.value, record.value_base64, formatJson))));
}

const trimmedText = (from, to) =>
  (to - from === 1 ? `The record at offset ${from} was trimmed.` : `The records at offsets ${from} to ${to - 1} were trimmed.`);

// ---- The gateway ----

/** A refusal by the gateway, from its problem document. Status 0: there was no answer. */
class Problem extends Error {
  constructor({ status = 0, kind, detail, advice, retryable }) {
    super(detail);
    Object.assign(this, { status, kind, advice, retryable: retryable ?? (status === 0 || status >= 500) });
  }
}

const unreachable = () => new Problem({ detail: 'check your connection, and that the gateway is running' });

function logPath(name, rest = '') {
  // Browsers resolve these as path segments, even when they are percent-encoded.
  if (name === '.' || name === '..') throw new Problem({ status: 400, detail: 'a browser cannot address a log with this name; use quorate read' });
  return `v1/logs/${encodeURIComponent(name)}${rest}`;
}

const topicPath = name => logPath(name).replace('logs', 'topics');

/** Returns a successful response, or throws a Problem. */
async function get(path, parameters, signal, headers = {}) {
  if (token) headers = { ...headers, Authorization: `Bearer ${token}` };
  const response = await fetch(withQuery(path, parameters), { headers, signal, cache: 'no-store' }).catch(() => {
    throw unreachable();
  });
  if (response.ok) return response;
  // A proxy answers in a format of its own.
  const problem = await response.json().catch(() => null);
  throw new Problem({ detail: `the answer was HTTP ${response.status}`, ...problem, status: response.status });
}

async function getJson(path, parameters, signal) {
  const response = await get(path, parameters, signal);
  const body = await response.json().catch(() => {
    throw new Problem({ detail: 'the answer was cut off, or is not JSON' });
  });
  signal.throwIfAborted();
  return body;
}

/** Resolves after `ms`, or as soon as `signal` aborts. */
function sleep(ms, signal) {
  return new Promise(resolve => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener('abort', wake);
      resolve();
    };
    const timer = setTimeout(wake, signal.aborted ? 0 : ms);
    signal.addEventListener('abort', wake);
  });
}

/** Calls `receive` with each server-sent event of one connection. EventSource can't send a token. */
async function readEvents(path, parameters, headers, signal, receive) {
  const connection = new AbortController();
  const close = () => connection.abort();
  signal.addEventListener('abort', close);
  let watchdog = setTimeout(close, LIVE_SILENCE_MS);
  try {
    const response = await get(path, parameters, connection.signal, headers);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let [rest, event] = ['', {}];
    for (;;) {
      const { done, value } = await reader.read().catch(() => {
        throw unreachable();
      });
      if (done || signal.aborted) return;
      clearTimeout(watchdog);
      watchdog = setTimeout(close, LIVE_SILENCE_MS);
      const lines = value.split('\n');
      lines[0] = rest + lines[0];
      rest = lines.pop();
      for (const line of lines) {
        const colon = line.indexOf(': ');
        if (colon > 0) event[line.slice(0, colon)] = line.slice(colon + 2);
        if (line) continue;
        if (event.data) receive(event);
        event = {};
      }
    }
  } finally {
    clearTimeout(watchdog);
    signal.removeEventListener('abort', close);
    close();
  }
}

// ---- Errors and the token ----

const sentence = text => visible(`${text.charAt(0).toUpperCase()}${text.slice(1).replace(/\.$/, '')}.`);

function problemView(error) {
  const titles = {
    LOG_NOT_FOUND: 'There is no such log or topic',
    LOG_RECREATED: 'The log was deleted and created again',
    NOT_ALLOWED: 'You are not allowed to read this',
  };
  const title = titles[error.kind] ?? (error.status === 0 ? 'The gateway does not answer' : error.retryable ? 'The cluster is not available' : 'The request failed');
  // The gateway's other advice is meant for programs.
  const advice = error.status === 403 && error.advice;
  return h('div', { class: 'problem stack', role: 'alert' },
    h('h2', null, title),
    h('p', null, sentence(error.message), advice && [' ', sentence(advice)]),
    h('p', { class: 'row' }, button('Try again', route), error.status === 403 && button('Use another token', () => askForToken())));
}

/** Shows in `target` why a request failed, unless the user has moved on. */
function report(error, target, signal) {
  if (signal.aborted) return;
  if (error.status === 401) askForToken(error);
  else fill(target, problemView(error));
}

function setToken(value) {
  token = value;
  route();
}

/** `refusal` is the gateway's, if it asked for a token. */
function askForToken(refusal) {
  const rejected = refusal && token;
  if (rejected) token = null;
  startView('Token');
  const form = field('Token', 'Continue', { id: 'token', type: 'password', required: true }, text => {
    if (!/^[\x21-\x7e]+$/.test(text)) return 'A token has no spaces or special characters.';
    setToken(text);
  });
  fill(main,
    h('h1', null, refusal ? 'This gateway needs your token' : 'Use a token'),
    rejected && h('p', { class: 'notice', role: 'alert' }, 'The token was refused. ', sentence(refusal.message)),
    !isSecureContext && notice('This connection is not encrypted: others on the network can read the token.'),
    form,
    h('p', { class: 'soft' }, 'An administrator issues one with ', command('quorate access token NAME'),
      '. The console forgets it when you reload or close this tab.'),
    !refusal && h('p', null, button('Cancel', route)));
  form.querySelector('input').focus();
}

// ---- The list of logs ----

/** Yields [logs, whether more may follow, missing groups]: first the names that begin with `text`, then those that contain it. */
async function* searchLogs(text, signal) {
  const contains = ({ name }) => !name.startsWith(text) && name.toLowerCase().includes(text.toLowerCase());
  const passes = [[{ prefix: text, limit: SEARCH_PAGE_LOGS }, () => true]];
  // The cluster searches only by prefix.
  if (text) passes.push([{ limit: SEARCH_PAGE_LOGS }, contains]);
  for (const [i, [parameters, matches]] of passes.entries()) {
    let page = null;
    do {
      const answer = await getJson('v1/logs', { ...parameters, page, allow_partial: true }, signal);
      page = answer.next_page;
      yield [answer.logs.filter(matches), Boolean(page) || i < passes.length - 1, answer.missing_groups];
    } while (page);
  }
}

/** Fills in the consumers and the totals of these rows, which take a request each. */
function describeEntries(entries, signal) {
  const left = [...entries];
  async function work() {
    while (left.length && !signal.aborted) {
      const entry = left.shift();
      try {
        showConsumers(entry, await getJson(topicPath(entry.name), {}, signal));
      } catch (error) {
        fill(entry.cells.consumers, h('span', { class: 'soft', title: error.message }, 'unknown'));
      }
    }
  }
  for (let i = 0; i < LIST_REQUESTS; i++) work();
}

async function showMatches(text, results, status, signal) {
  const logs = [];
  const catalog = new Catalog(text);
  let unread = true;
  const missing = new Set();
  const search = searchLogs(text, signal);
  const byName = () => LOG_NAME.test(text) && !logs.some(log => log.name === text) &&
    h('p', null, h('a', { href: logLink(text) }, `Open the log "${text}" by name`));
  async function load() {
    const before = logs.length;
    fill(status, 'Searching …');
    try {
      for (let pages = 0; unread && pages < SEARCH_PAGES && catalog.waiting < PAGE_LOGS; pages++) {
        const [found, hasMore, groups] = (await search.next()).value;
        found.forEach(log => catalog.add(log));
        groups.forEach(group => missing.add(group));
        unread = hasMore;
      }
    } catch (error) {
      if (signal.aborted) return;
      fill(status);
      report(error, results, signal);
      results.append(byName() || '');
      return;
    }
    logs.push(...catalog.take(PAGE_LOGS));
    describeEntries(logs.slice(before), signal);
    const more = unread || catalog.waiting > 0;
    const hadFocus = results.contains(document.activeElement);
    const next = more && button(text ? 'Search further' : 'Show more', () => {
      next.ariaDisabled = 'true';
      if (status.textContent !== 'Searching …') load();
    });
    fill(status, `${plural(logs.length, 'name')}${more ? ' so far' : ''}`);
    fill(results,
      missing.size > 0 && h('p', { class: 'notice' },
        `This list is incomplete: the logs of ${missing.size > 1 ? 'groups' : 'group'} ${[...missing].join(', ')} are unavailable.`),
      logs.length > 0 && table(entryColumns, logs),
      !logs.length && !more && !missing.size && (text
        ? empty('No log that you may read has this in its name.')
        : empty('There is nothing that you may read yet. To create a topic: ', command('quorate topic create orders --partitions 4'))),
      next && h('p', null, next),
      catalog.internal > 0 && h('p', null, h('a', { class: 'soft', href: '#/?q=_' }, `Show ${plural(catalog.internal, 'internal log')}`)),
      !logs.length && byName());
    if (hadFocus) (focusable(`log ${(logs[before] ?? logs.at(-1))?.name}`) ?? results.querySelector('button, a'))?.focus();
  }
  await load();
}

function showLogs(query, signal) {
  const status = h('p', { class: 'soft', role: 'status' });
  const results = h('div', { class: 'stack' });
  let running = null;
  async function search(text, delayMs) {
    running?.abort();
    const { signal: current } = (running = new AbortController());
    await sleep(delayMs, current);
    if (current.aborted) return;
    history.replaceState(null, '', withQuery('#/', { q: text }));
    await showMatches(text, results, status, current);
  }
  signal.addEventListener('abort', () => running.abort());
  const text = query.get('q') ?? '';
  const attributes = { id: 'search', type: 'search', value: text, maxlength: 255, placeholder: 'all or part of it' };
  const form = field('Name', 'Search', attributes, typed => void search(typed, 0));
  form.addEventListener('input', event => search(event.target.value.trim(), SEARCH_DELAY_MS));
  fill(main, h('h1', { tabindex: -1 }, 'Topics, tables and queues'), form, status, results);
  search(text, 0);
}

// ---- Records ----

/** Reads the offsets from `from` up to `to`. One answer may end early, at the gateway's size limit. */
async function readRecords(name, from, to, signal) {
  const records = [];
  while (from < to) {
    const page = await getJson(logPath(name, '/records'), { from, limit: to - from, on_trimmed: 'skip', max_staleness: 0 }, signal);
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
    const [first] = await getJson(logPath(log.name, '/records'), { since: query.get('since'), limit: 1, max_staleness: 0 }, signal);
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
  const [older, newer] = [from > log.start_offset, to < log.next_offset];
  return h('div', { class: 'row spread' },
    h('p', { class: 'soft' }, `Offsets ${from} to ${to - 1}`),
    h('nav', { class: 'row', 'aria-label': 'Pages' },
      link('Oldest', older, { from: log.start_offset }), link('Older', older, { before: from }),
      link('Newer', newer, { from: to }), link('Newest', true, {})));
}

function jumpForms(name, query) {
  const since = query.get('since') ?? '';
  const time = { id: 'since', placeholder: '10m or 2025-01-31 14:00', value: /^\d+$/.test(since) ? localTime(Number(since)) : since };
  const formatted = event => {
    formatJson = event.target.checked;
    route();
  };
  return h('div', { class: 'row jump' },
    field('Offset', 'Go', { id: 'from', inputmode: 'numeric', value: query.get('from') }, text => {
      if (!/^\d+$/.test(text)) return 'Enter a whole number.';
      navigate(logLink(name, '', { from: text }));
    }),
    field('Time', 'Go', time, text => {
      if (!parseSince(text)) return 'Enter an age such as 10m, or a local time such as 14:00 or 2025-01-31 14:00.';
      navigate(logLink(name, '', { since: parseSince(text) }));
    }),
    h('label', { class: 'row' }, h('input', { type: 'checkbox', checked: formatJson, 'data-focus': 'format', change: formatted }), 'Format JSON'));
}

async function showRecords(log, content, signal, query) {
  const { from, to, note } = await choosePage(log, query, signal);
  const records = await readRecords(log.name, from, to, signal);
  if (!records.length) {
    const why = log.next_offset ? 'These records have been trimmed. ' : 'This log has no records yet. ';
    fill(content, empty(why, h('a', { href: logLink(log.name, 'live') }, 'Wait for new ones')));
    return;
  }
  const pages = () => pager(log, records[0].offset, records.at(-1).offset + 1);
  fill(content,
    note && notice(note),
    pages(),
    h('ol', { class: 'records' }, records.map(record => recordView(log.name, record))),
    records.length > 5 && pages());
}

// ---- Rows ----

const KEY_ESCAPE = /\\(x[\da-fA-F]{2}|\\)/;

/** The bytes of a typed key, in which `\xFF` is any byte and `\\` a backslash. */
function keyBytes(text) {
  const escapedByte = escape => (escape === '\\' ? 0x5c : parseInt(escape.slice(1), 16));
  return text.split(KEY_ESCAPE).flatMap((part, i) => (i % 2 ? escapedByte(part) : [...new TextEncoder().encode(part)]));
}

/** A path with the parameter `prefix`. URLSearchParams can't write bytes that are not UTF-8. */
function withPrefix(path, text, parameters) {
  const encoded = keyBytes(text).map(byte => `%${byte.toString(16).padStart(2, '0')}`).join('');
  const rest = withQuery('', parameters).slice(1);
  return `${path}?prefix=${encoded}${rest && `&${rest}`}`;
}

function rowForms(name, query) {
  const form = (label, action, id) => field(label, action, { id, value: query.get(id) }, (_, typed) =>
    navigate(`${logLink(name, 'rows')}?${new URLSearchParams({ [id]: typed })}`));
  return [
    h('div', { class: 'row jump' }, form('Key', 'Look up', 'key'), form('Prefix', 'List', 'prefix')),
    h('small', null, 'Write any byte as ', command('\\xFF'), ', and a backslash as ', command('\\\\'), '.'),
  ];
}

async function showRows(log, content, signal, query) {
  if (!log.table) {
    fill(content, empty('This log is not a table. To create one: ', command('quorate log create users --table')));
    return;
  }
  const [path, key, prefix, page] = [logPath(log.name, '/rows'), query.get('key'), query.get('prefix') ?? '', query.get('page')];
  const unit = partitionOf(log) ? 'partition' : 'table';
  // A key sorts first among those that it is a prefix of. Unlike /row, a scan also returns the time and the headers.
  const [target, nothing] = key == null
    ? [withPrefix(path, prefix, { page, limit: PAGE_RECORDS, max_staleness: 0 }), prefix ? `No key of this ${unit} begins like this.` : `This ${unit} has no rows.`]
    : [withPrefix(path, key, { limit: 1, max_staleness: 0 }), `This key has no row${partitionOf(log) ? ' in this partition. Another partition of the topic may have it' : ''}.`];
  const answer = await getJson(target, {}, signal);
  const rows = answer.rows.filter(row => key == null || keyLength(row) === keyBytes(key).length);
  const next = key == null && answer.next_page;
  const link = (label, parameters) => h('a', { class: 'button', 'data-focus': label, href: logLink(log.name, 'rows', parameters) }, label);
  fill(content,
    rows.length ? h('ol', { class: 'records' }, rows.map(row => recordView(log.name, row))) : empty(page ? 'There are no more rows.' : nothing),
    (page || next) && h('nav', { class: 'row', 'aria-label': 'Pages' }, page && link('First', { prefix }), next && link('Next', { prefix, page: next })));
}

const keyLength = row => (row.key == null ? atob(row.key_base64) : new TextEncoder().encode(row.key)).length;

// ---- Following a log ----

/** The newest events of a tail, newest first. Those that are displaced before the next paint are never parsed. */
function liveList(name) {
  const element = h('ol', { class: 'records' });
  const events = [];
  let [characters, timer] = [0, null];
  function paint() {
    timer = null;
    for (const event of events.filter(({ node }) => !node)) {
      const data = JSON.parse(event.data);
      event.node = event.event === 'gap' ? h('li', { class: 'notice' }, trimmedText(data.from_offset, data.to_offset)) : recordView(name, data);
      element.prepend(event.node);
    }
    while (element.childElementCount > events.length) element.lastElementChild.remove();
  }
  function add(event) {
    events.push(event);
    characters += event.data.length;
    while (events.length > LIVE_EVENTS || (characters > LIVE_CHARACTERS && events.length > 1)) characters -= events.shift().data.length;
    timer ??= setTimeout(paint, LIVE_PAINT_MS);
  }
  return { element, add };
}

function showLive(log, content, signal) {
  const list = liveList(log.name);
  const state = h('p', { role: 'status' });
  const failure = h('div');
  const waiting = empty('Waiting for records.');
  let [lastId, running] = [null, null];
  const setState = text => {
    state.className = text === 'Live' ? 'state live' : 'state';
    if (state.textContent !== text) fill(state, text);
  };
  async function follow(following) {
    let backoffMs = 0;
    const receive = event => {
      if (event.event === 'problem') throw new Problem(JSON.parse(event.data));
      lastId = event.id ?? lastId;
      backoffMs = 0;
      setState('Live');
      if (event.event && event.event !== 'gap') return;
      waiting.remove();
      list.add(event);
    };
    setState('Connecting …');
    while (!following.aborted) {
      let why = 'the gateway closed the connection';
      try {
        const headers = lastId ? { 'Last-Event-ID': lastId } : {};
        await readEvents(logPath(log.name, '/tail'), { last: lastId ? null : 10, on_trimmed: 'skip' }, headers, following, receive);
      } catch (error) {
        if (!error.retryable && !following.aborted) {
          setState('Stopped');
          toggle.remove();
          waiting.remove();
          report(error, failure, following);
          return;
        }
        why = error.status ? error.message : 'the gateway does not answer';
      }
      if (following.aborted) return;
      setState(`Reconnecting: ${why}`);
      backoffMs = Math.min(backoffMs * 2 || 500, MAX_BACKOFF_MS);
      await sleep(backoffMs, following);
    }
  }
  function pauseOrResume() {
    running?.abort();
    running = running ? null : new AbortController();
    fill(toggle, running ? 'Pause' : 'Resume');
    if (running) follow(running.signal);
    else setState('Paused');
  }
  const toggle = button('Pause', pauseOrResume);
  signal.addEventListener('abort', () => running?.abort());
  fill(content,
    h('div', { class: 'row spread' }, state, h('div', { class: 'row' }, h('small', null, `Newest first, up to ${LIVE_EVENTS}`), toggle)),
    failure, waiting, list.element);
  pauseOrResume();
}

// ---- Cursors ----

function workersView({ claims }) {
  if (!claims.length) return h('span', { class: 'soft' }, 'none');
  return h('ul', null, claims.map(({ worker, lease_left_ms: left }) =>
    h('li', null, h('bdi', { class: 'data' }, visible(worker || 'unnamed')), !left && h('small', null, 'lease expired'))));
}

function cursorColumns(log, lags) {
  const link = (key, href, text) => h('a', { href, 'data-focus': key }, text);
  return [
    ['Cursor', ({ name, mode }) => [h('span', null, name), h('small', null, mode)]],
    ['Offset', ({ name, offset }) => link(`offset ${name}`, logLink(log, '', { from: offset }), String(offset)), 'number'],
    ['Lag', cursor => [
      cursor.behind_records ? [plural(cursor.behind_records, 'record'), h('small', null, size(cursor.behind_bytes))] : 'none',
      cursor.missed_records > 0 && h('small', { class: 'warning' }, `${count(cursor.missed_records)} trimmed unread`),
    ], 'number'],
    ['Trend', ({ name }) => lags.chart(name)],
    ['Oldest waiting', ({ oldest_ms: oldest }) => (oldest == null ? '–' : age(oldest)), 'number'],
    ['Workers', workersView],
    ['Dead letters', ({ name, dead_letters: moved, dead_letter_log: target }) =>
      [count(moved), target && [' in ', link(`dead ${name}`, logLink(target), target)]]],
  ];
}

function showCursors(log, content, signal) {
  const lags = new LagHistory();
  return showPolled(logPath(log.name, '/cursors'), content, signal, ({ cursors }) => {
    cursors.sort((a, b) => b.behind_records - a.behind_records);
    lags.add(cursors.map(cursor => [cursor.name, cursor.behind_records]));
    return [
      cursors.length
        ? table(cursorColumns(log.name, lags), cursors.slice(0, MAX_CURSORS))
        : empty('This log has no cursors. A worker creates one, for example with ', command('quorate consume')),
      cursors.length > MAX_CURSORS && h('small', null, `The ${MAX_CURSORS} of ${count(cursors.length)} cursors that lag most.`),
    ];
  });
}

/** Shows what `draw` makes of the answer at `path`, and keeps it up to date. */
async function showPolled(path, content, signal, draw) {
  const [failure, results] = [h('div'), h('div', { class: 'stack' })];
  async function refresh() {
    const answer = await getJson(path, {}, signal);
    const key = results.contains(document.activeElement) && focusKey();
    fill(failure);
    fill(results, draw(answer));
    if (key) focusable(key)?.focus({ preventScroll: true });
  }
  async function poll() {
    for (;;) {
      await sleep(POLL_MS, signal);
      if (signal.aborted) return;
      // Drawing again would drop the text that the user has selected.
      if (document.hidden || getSelection().type === 'Range') continue;
      try {
        await refresh();
      } catch (error) {
        if (!error.retryable) return report(error, content, signal);
        fill(failure, notice('These figures are out of date. ', sentence(error.message)));
      }
    }
  }
  await refresh();
  fill(content, failure, results);
  poll();
}

// ---- Routing ----

const TABS = new Map([['', ['Records', showRecords]], ['rows', ['Rows', showRows]], ['live', ['Live', showLive]], ['cursors', ['Cursors', showCursors]]]);

const main = document.querySelector('main');
const session = document.getElementById('session');
let view = null;
/** The last log that turned out to be a table. Its tab Rows stays visible while the next view loads. */
let lastTable = null;

/** Ends the requests of the previous view. Returns the signal that ends those of the new one. */
function startView(title) {
  view?.abort();
  view = new AbortController();
  document.title = `${title} · Quorate`;
  session.hidden = false;
  fill(session, token ? 'Forget token' : 'Use a token');
  return view.signal;
}

async function showTopic(name, query, signal) {
  const summary = h('p', { class: 'soft' }, '\u00a0');
  const content = h('div', { class: 'stack' }, h('p', { class: 'soft', role: 'status' }, 'Loading …'));
  const lags = new LagHistory();
  fill(main, h('div', null, h('a', { class: 'soft', href: '#/' }, 'Overview'), h('h1', { tabindex: -1 }, visible(name)), summary), content);
  try {
    await showPolled(topicPath(name), content, signal, topic => {
      fill(summary, topicSummary(topic));
      return topicView(topic, lags, Math.max(parseInt(query.get('from')) || 0, 0));
    });
  } catch (error) {
    report(error, content, signal);
  }
}

async function showLog(name, tab, query, signal) {
  const summary = h('p', { class: 'soft' }, '\u00a0');
  const content = h('div', { class: 'stack' }, h('p', { class: 'soft', role: 'status' }, 'Loading …'));
  const tabs = [...TABS].map(([key, [title]]) =>
    h('a', { href: logLink(name, key), 'aria-current': key === tab && 'page', 'data-focus': `tab ${title}` }, title));
  const rowsTab = tabs[[...TABS.keys()].indexOf('rows')];
  rowsTab.hidden = tab !== 'rows' && name !== lastTable;
  fill(main,
    h('div', null, h('a', { class: 'soft', href: '#/' }, 'Overview'), h('h1', { tabindex: -1 }, visible(name)), summary),
    h('nav', { class: 'tabs', 'aria-label': 'Views' }, tabs),
    tab === '' && jumpForms(name, query),
    tab === 'rows' && rowForms(name, query),
    content);
  try {
    const log = await getJson(logPath(name), {}, signal);
    lastTable = log.table && name;
    rowsTab.hidden = tab !== 'rows' && !log.table;
    // The other views refresh automatically, and would contradict these figures.
    fill(summary, tab === '' ? `${plural(log.records, 'record')}, ${size(sizeOf(log))}${log.table ? ` with its ${plural(log.table.keys, 'row')}` : ''}` : `Created ${localTime(log.created_ms).slice(0, 16)}`);
    if (tab === 'rows' && log.table) fill(summary, `${plural(log.table.keys, 'row')}, ${size(log.table.bytes)}`);
    const partition = partitionOf(log);
    if (partition) summary.append(` · Only partition ${partition.index} of the topic `, h('a', { href: topicLink(partition.topic) }, partition.topic));
    await TABS.get(tab)[1](log, content, signal, query);
  } catch (error) {
    report(error, content, signal);
  }
}

function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    // The gateway explains why this is not a log's name.
    return text;
  }
}

async function route() {
  const [, path, search] = /^#?([^?]*)\??(.*)$/.exec(location.hash);
  const [, encoded, tab = ''] = /^\/logs\/(.+?)(?:\/(rows|live|cursors))?$/.exec(path) ?? [];
  const query = new URLSearchParams(search);
  const name = encoded && decoded(encoded);
  const key = focusKey();
  const topic = decoded(/^\/topics\/(.+)$/.exec(path)?.[1] ?? '');
  const signal = startView(name ? `${name} · ${TABS.get(tab)[0]}` : topic || 'Overview');
  const shown = name ? showLog(name, tab, query, signal) : topic ? showTopic(topic, query, signal) : showLogs(query, signal);
  const heading = main.querySelector('h1');
  scrollTo(0, 0);
  (focusable(key) || heading).focus();
  await shown;
  // Some controls appear only with the data.
  if (document.activeElement === heading && key) focusable(key)?.focus();
}

function navigate(hash) {
  if (hash === location.hash) route();
  else location.hash = hash;
}

session.addEventListener('click', () => (token ? setToken(null) : askForToken()));
addEventListener('hashchange', route);
// A link to the current view reloads it, as a link to the current page does.
addEventListener('click', event => {
  const modified = event.ctrlKey || event.metaKey || event.shiftKey;
  if (!modified && event.target.closest('a')?.getAttribute('href') === location.hash) route();
});
route();
