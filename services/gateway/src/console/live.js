// A log's newest records, as they arrive.

import { button, empty, fill, h } from './elements.js';
import { logPath, ONE_LOG, Problem, readEvents, sleep } from './gateway.js';
import { KEY, OFFSET, RecordList, TIME, trimmedText, VALUE } from './records.js';
import { report } from './view.js';

/** The live view keeps the newest events within both limits. */
const LIVE_EVENTS = 200;
const LIVE_CHARACTERS = 8 << 20;
const LIVE_PAINT_MS = 200;
const MAX_BACKOFF_MS = 8000;

/** The newest events of a tail, newest first. Those that are displaced before the next paint are never parsed. */
function liveList(name) {
  const list = new RecordList([OFFSET, TIME, KEY, VALUE]);
  const { lines } = list;
  const events = [];
  let characters = 0;
  let timer = null;
  function paint() {
    timer = null;
    for (const event of events.filter(({ node }) => !node)) {
      const data = JSON.parse(event.data);
      event.node = event.event === 'gap' ? h('li', { class: 'notice' }, trimmedText(data.from_offset, data.to_offset)) : list.line({ ...data, log: name });
      lines.prepend(event.node);
    }
    while (lines.childElementCount > events.length) lines.lastElementChild.remove();
  }
  function add(event) {
    events.push(event);
    characters += event.data.length;
    while (events.length > LIVE_EVENTS || (characters > LIVE_CHARACTERS && events.length > 1)) characters -= events.shift().data.length;
    timer ??= setTimeout(paint, LIVE_PAINT_MS);
  }
  return { element: list.element, add };
}

export function showLive(log, content, signal) {
  const list = liveList(log.name);
  const state = h('p', { role: 'status' });
  const failure = h('div');
  const waiting = empty('Waiting for records.');
  let lastId = null;
  let running = null;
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
        await readEvents(logPath(log.name, '/tail'), { ...ONE_LOG, last: lastId ? null : 10, on_trimmed: 'skip' }, headers, following, receive);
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
