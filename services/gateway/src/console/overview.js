// The overview: a search among the names of topics, tables, queues and logs.

import { Catalog, entryColumns, showConsumers } from './catalog.js';
import { button, command, empty, field, fill, focusable, h, logLink, plural, table, withQuery } from './elements.js';
import { getJson, PARALLEL_REQUESTS, sleep, topicPath } from './gateway.js';
import { LOG_NAME } from './names.js';
import { main, report } from './view.js';

const PAGE_LOGS = 100;
/** A search reads at most this many pages of names before it asks whether to continue. */
const SEARCH_PAGES = 20;
const SEARCH_PAGE_LOGS = 1000;
const SEARCH_DELAY_MS = 200;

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
  for (let i = 0; i < PARALLEL_REQUESTS; i++) work();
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

export function showLogs(query, signal) {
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
