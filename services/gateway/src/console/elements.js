// What all views of the console are made of. Strings become text nodes, never markup.

/** A cell names this many consumers or workers, and counts the others. */
const LISTED_NAMES = 3;

// ---- Elements ----

/** Creates an element. Strings among the children become text; null and false are left out. */
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (typeof value === 'function') element.addEventListener(name, value);
    else if (value != null && value !== false) element.setAttribute(name, value === true ? '' : value);
  }
  return fill(element, children);
}

export function fill(element, ...children) {
  element.replaceChildren();
  for (const child of children.flat(Infinity)) {
    if (child != null && child !== false) element.append(child);
  }
  return element;
}

/** Controls with the same `data-focus` stand for each other when a view is drawn again. */
export const focusKey = () => document.activeElement?.dataset?.focus;
export const focusable = key => key && document.querySelector(`[data-focus="${CSS.escape(key)}"]`);

export const button = (label, click) => h('button', { type: 'button', click }, label);
export const notice = (...content) => h('p', { class: 'notice' }, content);
export const empty = (...content) => h('p', { class: 'empty' }, content);
export const command = text => h('code', null, text);

/** `columns` are [title, item => content, class]. The roles keep it a table when CSS turns its rows into cards. */
export function table(columns, items) {
  const heads = columns.map(([title, , kind]) => h('th', { role: 'columnheader', class: kind }, title));
  const cells = item => columns.map(([title, cell, kind]) => h('td', { role: 'cell', class: kind, 'data-title': title }, cell(item)));
  return h('table', { role: 'table' },
    h('thead', null, h('tr', { role: 'row' }, heads)),
    h('tbody', null, items.map(item => h('tr', { role: 'row' }, cells(item)))));
}

/** The first few of these items, and the number of the others. */
export function shortList(items, draw) {
  if (!items.length) return h('span', { class: 'soft' }, '–');
  return [
    h('ul', null, items.slice(0, LISTED_NAMES).map(item => h('li', null, draw(item)))),
    items.length > LISTED_NAMES && h('small', null, `and ${count(items.length - LISTED_NAMES)} more`),
  ];
}

/** A form with one field. `submit` gets its text, trimmed and as typed, and returns a message if that is invalid. */
export function field(label, action, attributes, submit) {
  const input = h('input', {
    autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', 'data-focus': attributes.id, ...attributes,
    input: () => input.setCustomValidity(''),
  });
  const submitted = event => {
    event.preventDefault();
    input.setCustomValidity(submit(input.value.trim(), input.value) ?? '');
    input.reportValidity();
  };
  return h('form', { class: 'wide', submit: submitted }, h('label', { for: attributes.id }, label), input, h('button', null, action));
}

// ---- Numbers and times ----

export const total = (items, number) => items.reduce((sum, item) => sum + number(item), 0);
export const count = number => number.toLocaleString('en');
export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? '' : 's'}`;

export function size(bytes) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  const power = Math.min(Math.floor(Math.log2(bytes || 1) / 10), units.length - 1);
  const scaled = bytes / 1024 ** power;
  return `${scaled.toLocaleString('en', { maximumFractionDigits: scaled < 10 ? 1 : 0 })} ${units[power]}`;
}

function duration(ms) {
  const seconds = Math.max(Math.floor(ms / 1000), 0);
  const [length, unit] = [[86400, 'days'], [3600, 'h'], [60, 'min']].find(([length]) => seconds >= 2 * length) ?? [1, 's'];
  return `${count(Math.floor(seconds / length))} ${unit}`;
}

export const age = ms => duration(Date.now() - ms);

/** The time until `ms`. */
export const timeLeft = ms => (ms > Date.now() ? `in ${duration(ms - Date.now())}` : 'now');

/** In the browser's time zone, and in the form that the time field accepts. */
export function localTime(ms) {
  const shifted = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return Number.isNaN(shifted.getTime()) ? String(ms) : shifted.toISOString().slice(0, -1).replace('T', ' ');
}

export const TIME_ADVICE = 'Enter an age such as 10m, or a local time such as 14:00 or 2025-01-31 14:00.';

/** The gateway's `since` for an age, a date, a time of today or Unix milliseconds; null if `text` is none of them. */
export function parseSince(text) {
  if (/^(\d+(ms|[smhd]) ?)+$/.test(text) || /^\d{12,14}$/.test(text)) return text;
  if (/^\d\d:\d\d/.test(text)) text = `${localTime(Date.now()).slice(0, 10)} ${text}`;
  if (!/^\d{4}-\d\d-\d\d/.test(text)) return null;
  // A date alone would be read as UTC.
  const ms = Date.parse(text.length === 10 ? `${text}T00:00` : text.replace(' ', 'T'));
  return Number.isNaN(ms) ? null : String(Math.max(ms, 0));
}

const UNIT_MS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** The Unix milliseconds of a text that `parseSince` accepts; otherwise null. */
export function parseMoment(text) {
  const since = parseSince(text);
  if (since === null) return null;
  if (/^\d+$/.test(since)) return Number(since);
  const ageMs = total([...since.matchAll(/(\d+)(ms|[smhd])/g)], ([, number, unit]) => number * UNIT_MS[unit]);
  return Math.max(Date.now() - ageMs, 0);
}

// ---- Text from the cluster ----

/** Characters that are invisible or reorder text, except for a joiner between emoji. */
const INVISIBLE = /((?:(?![\n\t]|(?<=[\p{Extended_Pictographic}\p{Emoji_Modifier}\ufe0f])\u200d\p{Extended_Pictographic})[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]){1,256})/u;

function escaped(character) {
  const code = character.codePointAt(0).toString(16).toUpperCase();
  return character === '\r' ? '\\r' : code.length > 4 ? `\\u{${code}}` : `\\u${code.padStart(4, '0')}`;
}

/** Text in which invisible characters are shown as escapes. */
export function visible(text) {
  return text.split(INVISIBLE).map((part, i) => (i % 2 ? h('span', { class: 'escape' }, [...part].map(escaped).join('')) : part));
}

/** A message of the cluster, in which commands are set apart. */
export const withCommands = text => text.split('`').map((part, i) => (i % 2 ? command(visible(part)) : visible(part)));

// ---- Addresses ----

export function withQuery(path, parameters = {}) {
  const query = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value != null && value !== '')).toString();
  return query ? `${path}?${query}` : path;
}

export const logLink = (name, tab = '', parameters = {}) => withQuery(`#/logs/${encodeURIComponent(name)}${tab && `/${tab}`}`, parameters);
export const topicLink = (name, tab, parameters) => logLink(name, tab, parameters).replace('logs', 'topics');
