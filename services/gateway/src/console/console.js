// The gateway's read-only console. This file chooses the view, which is in the URL's fragment:
//
//   #/?q=TEXT                                       overview.js  the topics, tables, queues and logs
//   #/topics/NAME?key=&text=&since=&until=          search.js    the newest matching records of all partitions
//   #/topics/NAME/rows?key=KEY, ?prefix=TEXT&page=  rows.js      the row of one key, or a page of rows
//   #/topics/NAME/consumers                         jobs.js      consumer groups, scheduled records and dead letters
//   #/topics/NAME/partitions                        topics.js
//   #/logs/NAME?from=N, ?before=N, ?since=TIME      pages.js     a page of records; without a parameter, the newest
//   #/logs/NAME/search, /rows, /cursors                          as for a topic
//   #/logs/NAME/live                                live.js
//
// Everything that comes from the cluster reaches the page as text nodes, never as markup.

import { fill, focusable, focusKey, h, localTime, logLink, plural, size, topicLink, visible } from './elements.js';
import { getJson, logPath, topicPath } from './gateway.js';
import { showConsumerGroups, showJobs } from './jobs.js';
import { showLive } from './live.js';
import { partitionOf, sizeOf } from './names.js';
import { showLogs } from './overview.js';
import { jumpForms, showRecords } from './pages.js';
import { refreshDeadlines } from './records.js';
import { rowForms, showLogRows, showTopicRows } from './rows.js';
import { searchForm, showSearch } from './search.js';
import { showPartitions, topicSummary } from './topics.js';
import { main, report, startView } from './view.js';

function logSummary(log, tab) {
  const partition = partitionOf(log);
  // The other views refresh automatically, and would contradict the figures.
  let figures = `Created ${localTime(log.created_ms).slice(0, 16)}`;
  if (tab === '') figures = `${plural(log.records, 'record')}, ${size(sizeOf(log))}${log.table ? ` with its ${plural(log.table.keys, 'row')}` : ''}`;
  if (tab === 'rows' && log.table) figures = `${plural(log.table.keys, 'row')}, ${size(log.table.bytes)}`;
  return [figures, partition && [` · Only partition ${partition.index} of the topic `, h('a', { href: topicLink(partition.topic) }, partition.topic)]];
}

/** The pages that have tabs. A tab's `forms` get its address and the query, and appear before the data arrives. */
const PAGES = {
  logs: {
    path: logPath,
    link: logLink,
    summary: logSummary,
    hasRows: log => log.table != null,
    tabs: new Map([
      ['', { title: 'Records', forms: jumpForms, show: showRecords }],
      ['search', { title: 'Search', forms: searchForm, show: (log, ...rest) => showSearch([{ partition: partitionOf(log)?.index ?? 0, log }], ...rest) }],
      ['rows', { title: 'Rows', forms: rowForms, show: showLogRows }],
      ['live', { title: 'Live', show: showLive }],
      ['cursors', { title: 'Jobs', show: showJobs }],
    ]),
  },
  topics: {
    path: topicPath,
    link: topicLink,
    summary: topicSummary,
    hasRows: topic => topic.rows != null,
    tabs: new Map([
      ['', { title: 'Records', forms: searchForm, show: (topic, ...rest) => showSearch(topic.partitions, ...rest) }],
      ['rows', { title: 'Rows', forms: rowForms, show: showTopicRows }],
      ['consumers', { title: 'Consumers', show: showConsumerGroups }],
      ['partitions', { title: 'Partitions', show: showPartitions }],
    ]),
  },
};

/** The last log or topic that turned out to have rows. Its tab Rows stays visible while the next view loads. */
let lastWithRows = null;

async function showPage(page, name, tab, query, signal) {
  const { forms, show } = page.tabs.get(tab);
  const summary = h('p', { class: 'soft' }, '\u00a0');
  const content = h('div', { class: 'stack' }, h('p', { class: 'soft', role: 'status' }, 'Loading …'));
  const tabs = new Map([...page.tabs].map(([key, { title }]) =>
    [key, h('a', { href: page.link(name, key), 'aria-current': key === tab && 'page', 'data-focus': `tab ${title}` }, title)]));
  const showRowsTab = () => {
    tabs.get('rows').hidden = tab !== 'rows' && name !== lastWithRows;
  };
  const described = subject => fill(summary, page.summary(subject, tab));
  showRowsTab();
  fill(main,
    h('div', null, h('a', { class: 'soft', href: '#/' }, 'Overview'), h('h1', { tabindex: -1 }, visible(name)), summary),
    h('nav', { class: 'tabs', 'aria-label': 'Views' }, [...tabs.values()]),
    forms?.(page.link(name, tab), query),
    content);
  try {
    const subject = await getJson(page.path(name), {}, signal);
    lastWithRows = page.hasRows(subject) && name;
    showRowsTab();
    described(subject);
    await show(subject, content, signal, query, described);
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

function show(path, query) {
  const [, kind, rest] = /^\/(logs|topics)\/(.+)$/.exec(path) ?? [];
  if (!kind) return showLogs(query, startView('Overview'));
  const page = PAGES[kind];
  const [, before, last] = /^(.+)\/(\w+)$/.exec(rest) ?? [];
  const tab = page.tabs.has(last) ? last : '';
  const name = decoded(tab ? before : rest);
  return showPage(page, name, tab, query, startView(`${name} · ${page.tabs.get(tab).title}`));
}

async function route() {
  const [, path, search] = /^#?([^?]*)\??(.*)$/.exec(location.hash);
  const key = focusKey();
  const shown = show(path, new URLSearchParams(search));
  const heading = main.querySelector('h1');
  scrollTo(0, 0);
  (focusable(key) || heading).focus();
  await shown;
  // Some controls appear only with the data.
  if (document.activeElement === heading && key) focusable(key)?.focus();
}

addEventListener('hashchange', route);
// A link to the current view reloads it, as a link to the current page does.
addEventListener('click', event => {
  const modified = event.ctrlKey || event.metaKey || event.shiftKey;
  if (!modified && event.target.closest('a')?.getAttribute('href') === location.hash) route();
});
setInterval(refreshDeadlines, 1000);
route();
