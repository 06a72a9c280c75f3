// The jobs that are not in their queue: scheduled records and dead letters.

import { button, count, fill, h, logLink, notice, plural, total } from './elements.js';
import { getJson, logPath, ONE_LOG } from './gateway.js';
import { deadline, headerOf, KEY, PAGE_RECORDS, PARTITION, RecordList, TIME, VALUE } from './records.js';
import { Scanner } from './scanner.js';
import { scannerView } from './search.js';
import { lineView } from './values.js';
import { sentence } from './view.js';

/** A schedule is sorted by id, so this many records are read at a time to find those that are due first. */
const SCHEDULE_PAGE = 1000;
/** The cursor in which `quorate redrive` keeps its progress. */
const REDRIVE_CURSOR = 'redrive';

/** Drawing a section again would close a record that the user has opened, or drop the focus. */
const isInUse = section => section.contains(document.activeElement) || section.querySelector('details[open]') !== null;

const failureView = (what, error) => notice(`${what} can't be read. `, sentence(error.message));

// ---- Scheduled records ----

const DUE = { title: 'Due', kind: 'deadline', draw: record => deadline(record.due_ms) };
const ID = { title: 'Id', kind: 'id', draw: record => lineView(record.id, record.id_base64) };

/** The scheduled records of a log or a topic. The section is empty while there are none. */
export class Scheduled {
  element = h('section', { id: 'scheduled', class: 'stack' });
  #path;
  #signal;
  #partitions;
  #records = [];
  #nextPage = null;
  #shown = PAGE_RECORDS;
  #isLoading = false;

  /** It shows the records of the first `partitions` of the topic `name`. A log counts as one partition. */
  constructor(name, partitions, signal) {
    this.#path = logPath(name, '/scheduled');
    this.#partitions = partitions;
    this.#signal = signal;
  }

  /** Reads the schedule again, unless it is long or the user is browsing it. */
  refresh() {
    const isShort = !this.#nextPage && this.#records.length <= SCHEDULE_PAGE;
    if (isShort && this.#shown === PAGE_RECORDS && !isInUse(this.element)) this.#load(null);
  }

  async #load(page) {
    if (this.#isLoading) return;
    this.#isLoading = true;
    try {
      const answer = await getJson(this.#path, { limit: SCHEDULE_PAGE, page }, this.#signal);
      const own = answer.scheduled.filter(({ partition = 0 }) => partition < this.#partitions);
      const records = own.map(({ record, ...scheduled }) => ({ ...record, ...scheduled }));
      this.#records = [...(page ? this.#records : []), ...records].sort((a, b) => a.due_ms - b.due_ms);
      this.#nextPage = answer.next_page;
      this.#draw();
    } catch (error) {
      // The cluster doesn't tell a caller without the permission whether there is a schedule.
      if (error.status === 403) fill(this.element, h('small', null, 'Scheduled records are not shown, because you may not read them.'));
      else fill(this.element, failureView('The scheduled records', error));
    } finally {
      this.#isLoading = false;
    }
  }

  #draw() {
    const records = this.#records;
    const hadFocus = this.element.contains(document.activeElement);
    const list = new RecordList([DUE, ID, this.#partitions > 1 && PARTITION, KEY, VALUE]).add(records.slice(0, this.#shown));
    const showMore = () => {
      this.#shown += PAGE_RECORDS;
      this.#draw();
    };
    const summary = this.#nextPage
      ? `${count(records.length)} have been read, in the order of their ids. Others may be due earlier.`
      : `${plural(records.length, 'record')}, the next one first.`;
    fill(this.element, (records.length > 0 || this.#nextPage) && [
      h('h2', null, 'Scheduled'),
      h('div', { class: 'row spread' }, h('p', { class: 'soft' }, summary), this.#nextPage && button('Read more', () => this.#load(this.#nextPage))),
      list.element,
      records.length > this.#shown && h('p', null, button('Show later ones', showMore)),
    ]);
    if (hadFocus) [...this.element.querySelectorAll('button')].at(-1)?.focus({ preventScroll: true });
  }
}

// ---- Dead letters ----

function headerColumn(title, kind, header) {
  const draw = record => (headerOf(record, header) == null ? h('span', { class: 'soft' }, 'unknown') : lineView(headerOf(record, header)));
  return { title, kind, draw };
}

const CURSOR = headerColumn('Cursor', 'cursor', 'dead-letter-cursor');
const ATTEMPTS = headerColumn('Attempts', 'attempts', 'dead-letter-attempts');
const ERROR = headerColumn('Error', 'error', 'dead-letter-error');

/** The dead letters of a log or a topic, from each log to which its cursors have last moved one. */
export class DeadLetters {
  element = h('section', { id: 'dead-letters', class: 'stack' });
  #origins;
  #signal;
  #moved = 0;
  #loading = null;

  /** `origins` are the names of the logs whose dead letters it shows. */
  constructor(origins, signal) {
    this.#origins = new Set(origins);
    this.#signal = signal;
    signal.addEventListener('abort', () => this.#loading?.abort());
  }

  /** Reads them again if the cursors have moved further records. */
  refresh(cursors) {
    const moved = total(cursors, cursor => cursor.dead_letters);
    if (moved === this.#moved || isInUse(this.element) || this.#signal.aborted) return;
    this.#moved = moved;
    this.#loading?.abort();
    this.#loading = new AbortController();
    const targets = [...new Set(cursors.flatMap(cursor => cursor.dead_letter_log ?? []))].sort();
    this.#load(targets, cursors.filter(cursor => cursor.dead_letters > 0), this.#loading.signal);
  }

  async #load(targets, failing, signal) {
    const showsCursor = new Set(failing.map(cursor => cursor.name)).size > 1;
    const views = [];
    for (const target of targets) {
      views.push(
        h('h2', null, 'Dead letters in ', h('a', { href: logLink(target) }, target)),
        await this.#viewOf(target, showsCursor, signal).catch(error => failureView('They', error)));
    }
    if (!signal.aborted) fill(this.element, views);
  }

  async #viewOf(target, showsCursor, signal) {
    const log = await getJson(logPath(target), {}, signal);
    const { cursors } = await getJson(logPath(target, '/cursors'), ONE_LOG, signal);
    const redrivenTo = cursors.find(({ name }) => name === REDRIVE_CURSOR)?.offset ?? 0;
    const redriven = record => record.offset < redrivenTo && [h('span', { class: 'tag plain' }, 'redriven'), ' '];
    const error = { ...ERROR, draw: record => [redriven(record), ERROR.draw(record)] };
    // A record that is close to a limit has no space for the headers that name its origin.
    const test = record => headerOf(record, 'dead-letter-log') == null || this.#origins.has(headerOf(record, 'dead-letter-log'));
    const list = new RecordList([TIME, showsCursor && CURSOR, ATTEMPTS, error, VALUE]);
    return scannerView(new Scanner([{ partition: 0, log }], { test }), list, false, signal);
  }
}
