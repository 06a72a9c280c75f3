// What every view needs: its start and end, its errors, the token, and refreshing.

import { button, command, field, fill, focusable, focusKey, h, notice, visible } from './elements.js';
import { getJson, keepToken, sleep, token } from './gateway.js';

const POLL_MS = 3000;

export const main = document.querySelector('main');
const session = document.getElementById('session');
let view = null;

/** Ends the requests of the previous view. Returns the signal that ends those of the new one. */
export function startView(title) {
  view?.abort();
  view = new AbortController();
  document.title = `${title} · Quorate`;
  session.hidden = false;
  fill(session, token ? 'Forget token' : 'Use a token');
  return view.signal;
}

export const reload = () => dispatchEvent(new Event('hashchange'));

export function navigate(hash) {
  if (hash === location.hash) reload();
  else location.hash = hash;
}

// ---- Errors and the token ----

export const sentence = text => visible(`${text.charAt(0).toUpperCase()}${text.slice(1).replace(/\.$/, '')}.`);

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
    h('p', { class: 'row' }, button('Try again', reload), error.status === 403 && button('Use another token', () => askForToken())));
}

/** Shows in `target` why a request failed, unless the user has moved on. */
export function report(error, target, signal) {
  if (signal.aborted) return;
  if (error.status === 401) askForToken(error);
  else fill(target, problemView(error));
}

function setToken(value) {
  keepToken(value);
  reload();
}

/** `refusal` is the gateway's, if it asked for a token. */
function askForToken(refusal) {
  const rejected = refusal && token;
  if (rejected) keepToken(null);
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
      '. A JWT from your identity provider works too. The console forgets it when you reload or close this tab.'),
    !refusal && h('p', null, button('Cancel', reload)));
  form.querySelector('input').focus();
}

session.addEventListener('click', () => (token ? setToken(null) : askForToken()));

// ---- Refreshing ----

/** Shows what `draw` makes of the answer at `path`, and keeps it up to date. */
export async function showPolled(path, content, signal, draw) {
  const failure = h('div');
  const results = h('div', { class: 'stack' });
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
