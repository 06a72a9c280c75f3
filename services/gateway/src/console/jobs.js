// The jobs of a queue by state, and the consumer groups of a topic.

import { atLeast } from './catalog.js';
import { LagHistory, partitionBars } from './charts.js';
import { age, command, count, empty, fill, h, logLink, plural, shortList, size, table, total, visible, withQuery } from './elements.js';
import { logPath, ONE_LOG, topicPath } from './gateway.js';
import { logName } from './names.js';
import { topicNotices } from './topics.js';
import { showPolled } from './view.js';
import { DeadLetters, Scheduled } from './waiting.js';

const MAX_CURSORS = 500;

const warning = text => h('small', { class: 'warning' }, text);
const workerName = name => h('bdi', { class: 'data' }, visible(name || 'unnamed'));
const missed = records => records > 0 && warning(`${count(records)} trimmed unread`);
const full = cursors => cursors.some(({ jobs }) => jobs.full) && warning('full: hands out only retries');

// ---- A queue ----

function workersView({ claims }) {
  if (!claims.length) return h('span', { class: 'soft' }, 'none');
  return shortList(claims, ({ worker, lease_left_ms: left }) => [workerName(worker), !left && h('small', null, 'lease expired')]);
}

function cursorColumns(log, lags) {
  const state = name => ({ jobs }) => count(jobs[name]);
  const offsetLink = ({ name, offset }) => h('a', { href: logLink(log, '', { from: offset }), 'data-focus': `offset ${name}` }, `offset\u00a0${offset}`);
  return [
    ['Cursor', cursor => [h('span', null, cursor.name), h('small', null, `${cursor.mode}, `, offsetLink(cursor)), full([cursor])], 'consumer'],
    ['Ready', state('ready'), 'number'],
    ['Running', state('running'), 'number'],
    ['Delayed', state('delayed'), 'number'],
    ['Dead', ({ dead_letters: moved }) => h('span', { class: moved > 0 && 'warning' }, count(moved)), 'number'],
    ['Lag', cursor => [
      cursor.behind_records ? [plural(cursor.behind_records, 'record'), h('small', null, size(cursor.behind_bytes))] : 'none',
      cursor.oldest_ms != null && h('small', null, `up to ${age(cursor.oldest_ms)} old`),
      missed(cursor.missed_records),
    ], 'number'],
    ['Trend', ({ name }) => lags.chart(name), 'trend'],
    ['Workers', workersView, 'workers'],
  ];
}

export async function showJobs(log, content, signal) {
  const lags = new LagHistory();
  const scheduled = new Scheduled(log.name, 1, signal);
  const dead = new DeadLetters([log.name], signal);
  const figures = h('div', { class: 'stack' });
  await showPolled(withQuery(logPath(log.name, '/cursors'), ONE_LOG), figures, signal, ({ cursors }) => {
    cursors.sort((a, b) => b.behind_records - a.behind_records);
    lags.add(cursors.map(cursor => [cursor.name, cursor.behind_records]));
    scheduled.refresh();
    dead.refresh(cursors);
    return [
      cursors.length
        ? table(cursorColumns(log.name, lags), cursors.slice(0, MAX_CURSORS))
        : empty('This log has no cursors. A worker creates one, for example with ', command('quorate consume')),
      cursors.length > MAX_CURSORS && h('small', null, `The ${MAX_CURSORS} of ${count(cursors.length)} cursors that lag most.`),
    ];
  });
  fill(content, figures, scheduled.element, dead.element);
}

// ---- A topic ----

const groupKey = ({ kind, name }) => `${kind} ${name}`;
const cursorsOf = group => group.partitions.flatMap(({ cursor }) => cursor ?? []);

/** The states that have jobs. Kafka's consumers don't report theirs. */
function groupJobs(group) {
  const cursors = cursorsOf(group);
  if (group.kind === 'kafka') return '–';
  const states = {
    ready: total(group.partitions, ({ cursor, lag }) => (cursor ? cursor.jobs.ready : lag)),
    running: total(cursors, ({ jobs }) => jobs.running),
    delayed: total(cursors, ({ jobs }) => jobs.delayed),
    dead: total(cursors, cursor => cursor.dead_letters),
  };
  const lines = Object.entries(states).filter(([, jobs]) => jobs > 0).map(([state, jobs]) =>
    h('li', { class: state === 'dead' && 'warning' }, `${count(jobs)} ${state}`));
  return [lines.length ? h('ul', null, lines) : 'none', full(cursors)];
}

function groupLag(topic, group) {
  const cursors = cursorsOf(group);
  const times = cursors.flatMap(cursor => cursor.oldest_ms ?? []);
  return [
    h('span', null, `${atLeast(topic)}${plural(group.lag, 'record')}`),
    times.length > 0 && h('small', null, `up to ${age(Math.min(...times))} old`),
    missed(total(cursors, cursor => cursor.missed_records)),
  ];
}

function groupWorkers(group) {
  const claims = cursorsOf(group).flatMap(cursor => cursor.claims).filter(claim => claim.lease_left_ms);
  return shortList([...new Set(claims.map(claim => claim.worker))], workerName);
}

const groupColumns = (topic, lags) => [
  ['Consumer group', ({ name, kind }) => [h('span', null, name), kind === 'kafka' && h('small', null, 'Kafka')], 'consumer'],
  ['Jobs', groupJobs, 'number'],
  ['Lag', group => groupLag(topic, group), 'number'],
  ['Trend', group => (topic.uncounted_partitions.length ? '–' : lags.chart(groupKey(group))), 'trend'],
  ['By partition', group => partitionBars(group.partitions, topic.partition_count), 'trend'],
  ['Workers', groupWorkers, 'workers'],
];

/** `described` is called with each later description of the topic. */
export async function showConsumerGroups({ name, partitions }, content, signal, _, described) {
  const lags = new LagHistory();
  const scheduled = new Scheduled(name, partitions.length, signal);
  const dead = new DeadLetters(partitions.map(({ partition }) => logName(name, partition)), signal);
  const figures = h('div', { class: 'stack' });
  await showPolled(topicPath(name), figures, signal, topic => {
    const groups = topic.consumer_groups;
    described(topic);
    // A sum that leaves out partitions would look like progress.
    if (!topic.uncounted_partitions.length) lags.add(groups.map(group => [groupKey(group), group.lag]));
    scheduled.refresh();
    dead.refresh(groups.flatMap(cursorsOf));
    return [
      topicNotices(topic),
      groups.length ? table(groupColumns(topic, lags), groups) : empty('This topic has no consumers. To start one: ', command('quorate topic consume')),
    ];
  });
  fill(content, figures, scheduled.element, dead.element);
}
