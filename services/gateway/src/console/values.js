// Keys and values as text: in one line, or in full.

import { button, fill, h, plural, visible } from './elements.js';

/** Longer values are cut off until the user asks for all. */
const PREVIEW = { characters: 2000, lines: 30, bytes: 128 };
/** Without a limit, the indentation of deeply nested JSON grows quadratically. */
const MAX_INDENT = 16;
/** More than a line has space for, and the characters that it shows before a match. */
const LINE = { characters: 300, bytes: 48, lead: 16 };

/** A longer document is shown as stored: millions of escapes in one string overflow the stack of `JSON_TOKEN`. */
const MAX_FORMATTED_CHARACTERS = 1 << 20;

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
export function drawPieces(pieces, { characters, lines }) {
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
export function expandable(draw) {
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

const hex = (binary, limit) => Array.from(binary.slice(0, limit), byte => byte.charCodeAt(0).toString(16).padStart(2, '0')).join(' ');

/** A key or value, which the gateway sends either as text or in base64. */
export function bytesView(text, base64, asJson = false) {
  if (base64 != null) {
    const binary = atob(base64);
    return [
      h('span', { class: 'tag plain' }, `binary, ${plural(binary.length, 'byte')}`),
      expandable(({ bytes }) => [hex(binary, bytes), binary.length > bytes]),
    ];
  }
  if (!text) return h('span', { class: 'tag plain' }, 'empty');
  const stored = () => expandable(limits => drawPieces([[text]], limits));
  if (!asJson || text.length > MAX_FORMATTED_CHARACTERS || !isJsonDocument(text)) return stored();
  const formatted = () => expandable(limits => drawPieces(indented(text), limits));
  const content = h('div', null, formatted());
  const choose = event => fill(content, event.target.checked ? formatted() : stored());
  return [content, h('label', { class: 'row' }, h('input', { type: 'checkbox', checked: true, change: choose }), 'Format JSON')];
}

/** The beginning of a key or value. If it contains `sought`, that is marked, and the line begins shortly before it. */
export function lineView(text, base64, sought) {
  if (base64 != null) return [h('span', { class: 'tag plain' }, 'binary'), ' ', hex(atob(base64.slice(0, 4 * LINE.bytes)), LINE.bytes)];
  if (!text) return h('span', { class: 'tag plain' }, 'empty');
  const part = (from, length) => visible(text.slice(from, from + Math.min(length, LINE.characters)).toWellFormed());
  const found = sought?.exec(text);
  if (!found) return part(0, LINE.characters);
  const start = found.index > 2 * LINE.lead ? found.index - LINE.lead : 0;
  return [
    start > 0 && '…',
    part(start, found.index - start),
    h('mark', null, part(found.index, found[0].length)),
    part(found.index + found[0].length, LINE.characters),
  ];
}

// ---- Typed keys ----

const KEY_ESCAPE = /\\(x[\da-fA-F]{2}|\\)/;

/** The bytes of a typed key, in which `\xFF` is any byte and `\\` a backslash. */
export function keyBytes(text) {
  const escapedByte = escape => (escape === '\\' ? 0x5c : parseInt(escape.slice(1), 16));
  return text.split(KEY_ESCAPE).flatMap((part, i) => (i % 2 ? escapedByte(part) : [...new TextEncoder().encode(part)]));
}

/** The bytes of a key or value in an answer. */
export function bytesOf(text, base64) {
  if (base64 == null) return new TextEncoder().encode(text);
  const binary = atob(base64);
  return new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at));
}

export function hasKey(record, bytes) {
  if ((record.key ?? record.key_base64) == null) return false;
  const own = bytesOf(record.key, record.key_base64);
  return own.length === bytes.length && own.every((byte, i) => byte === bytes[i]);
}
