// Requests to the gateway. All are GETs to relative URLs, so the console works under a proxy's prefix.

import { withQuery } from './elements.js';

/** The gateway sends an event at least every 5 s, so a stream that is silent for this long is broken. */
const LIVE_SILENCE_MS = 20_000;
/** A view sends this many requests at a time. A browser has six connections. */
export const PARALLEL_REQUESTS = 4;

/** Kept in memory only. */
export let token = null;

export function keepToken(value) {
  token = value;
}

/** A refusal by the gateway, from its problem document. Status 0: there was no answer. */
export class Problem extends Error {
  constructor({ status = 0, kind, detail, advice, retryable, start_offset: startOffset }) {
    super(detail);
    Object.assign(this, { status, kind, advice, startOffset, retryable: retryable ?? (status === 0 || status >= 500) });
  }
}

const unreachable = () => new Problem({ detail: 'check your connection, and that the gateway is running' });

export function logPath(name, rest = '') {
  // Browsers resolve these as path segments, even when they are percent-encoded.
  if (name === '.' || name === '..') throw new Problem({ status: 400, detail: 'a browser cannot address a log with this name; use quorate read' });
  return `v1/logs/${encodeURIComponent(name)}${rest}`;
}

/** The parameter that makes a topic's name mean only its first log. For any other log, it changes nothing. */
export const ONE_LOG = { partition: 0 };

export const topicPath = (name, rest) => logPath(name, rest).replace('logs', 'topics');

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

/** Returns an answer's JSON as `body`, and its length as `characters`. */
export async function getMeasured(path, parameters, signal, headers) {
  const response = await get(path, parameters, signal, headers);
  try {
    const text = await response.text();
    signal.throwIfAborted();
    return { body: JSON.parse(text), characters: text.length };
  } catch {
    throw new Problem({ detail: 'the answer was cut off, or is not JSON' });
  }
}

export const getJson = async (path, parameters, signal) => (await getMeasured(path, parameters, signal)).body;

/** Resolves after `ms`, or as soon as `signal` aborts. */
export function sleep(ms, signal) {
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
export async function readEvents(path, parameters, headers, signal, receive) {
  const connection = new AbortController();
  const close = () => connection.abort();
  signal.addEventListener('abort', close);
  let watchdog = setTimeout(close, LIVE_SILENCE_MS);
  try {
    const response = await get(path, parameters, connection.signal, headers);
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = '';
    let event = {};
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
