// Follows one key through GET /v1/watch. It uses fetch, because EventSource cannot send a token.
import { baseURL, session, keyOf, poll } from './api.js';

/** Pause between two refreshes of a busy key, in milliseconds. */
const refreshInterval = 500;

/**
 * Calls `refresh` after each change of a key, until `signal` aborts. Failures are silent: the page also polls.
 * @param {AbortSignal} signal
 * @param {string} keyspace
 * @param {string} key
 * @param {() => Promise<unknown>} refresh
 */
export function watchKey(signal, keyspace, key, refresh) {
  let changed = false;
  let running = false;
  async function onChange() {
    changed = true;
    if (running) return;
    running = true;
    while (changed && !signal.aborted) {
      changed = false;
      await refresh().catch(() => {});
      await new Promise((resolve) => setTimeout(resolve, refreshInterval));
    }
    running = false;
  }

  // Browsers open at most six connections to a host, so a hidden tab closes its stream.
  let visible = new AbortController();
  document.addEventListener('visibilitychange', () => document.hidden && visible.abort(), { signal });
  poll(signal, 2500, async () => {
    visible = new AbortController();
    const path = `/v1/watch/${keyspace}?prefix=${key}`;
    try {
      for await (const { type, data } of events(path, AbortSignal.any([signal, visible.signal]))) {
        if (type === 'ready' || (type === 'change' && keyOf(data) === key)) onChange();
      }
    } catch {
      // The connection broke or was aborted. The next poll opens a new one.
    }
  });
}

/**
 * Yields the server-sent events of a node, which have one line of JSON each.
 * @param {string} path
 * @param {AbortSignal} signal
 */
async function* events(path, signal) {
  /** @type {Record<string, string>} */
  const headers = session.token ? { Authorization: `Bearer ${session.token}` } : {};
  const response = await fetch(baseURL + path, { headers, cache: 'no-store', signal });
  if (!response.ok || !response.body) return;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  let type = '';
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = chunk.value.split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? '';
    for (const line of lines) {
      if (line.startsWith('event: ')) type = line.slice('event: '.length);
      if (line.startsWith('data: ')) yield { type, data: JSON.parse(line.slice('data: '.length)) };
    }
  }
}
