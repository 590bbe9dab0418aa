import assert from 'node:assert/strict';
import { ETAG_NO_VALUE } from '../../dist/value.js';

const DAY_SECONDS = 24 * 3600;

const respond = (status, body, headers) =>
  new Response(body, { status, headers: { 'x-dynamo-node': 'n1', ...headers } });
export const failure = (status, code, fields) => ({ status, code, detail: code, ...fields });
const decode = (base64) => (base64 ? Buffer.from(base64, 'base64').toString() : null);
const encode = (text) => Buffer.from(text).toString('base64');
const noRoute = () => Promise.reject(new TypeError('Failed to fetch'));

/** A node with JSON objects, whose field `n` has the rule sum. It serves single requests, batches and watches. */
export class DocumentNode {
  /** The text and the ETag of each key. */
  entries = new Map();
  isReachable = true;
  /** What has arrived: the method or "watch", and the lines. */
  requests = [];
  changeEvents = 0;
  /** Can replace the result of a line. `serve` runs it. */
  onLine = (_line, serve) => serve();
  /** Can replace the response to a request other than a watch. */
  onRequest = (_lines, serve) => serve();
  /** Older cursors get "reset". */
  oldestCursor = 0;
  snapshotMark;
  receipts = new Set();
  #log = [];
  #watches = new Set();

  /** Stores an object or a text, or with null deletes the key. */
  store(key, value, fields) {
    const text = typeof value === 'string' ? value : JSON.stringify(value);
    this.#log.push(key);
    if (value === null) this.entries.delete(key);
    else this.entries.set(key, { text, etag: `"${this.#log.length}"`, ...fields });
    for (const report of this.#watches) report(key);
  }

  value(key) {
    return JSON.parse(this.entries.get(key)?.text ?? 'null');
  }

  fetch = async (url, { method, headers, body, signal }) => {
    if (!this.isReachable) return noRoute();
    const { pathname, searchParams: query } = new URL(url);
    if (pathname.startsWith('/v1/watch/')) return this.#watch(query, signal);
    assert.match(url, /r=quorum.*sloppy=false/);
    const isBatch = !query.has('key');
    const text = Buffer.from(body ?? '').toString();
    const lines = isBatch ? text.trimEnd().split('\n').map(JSON.parse) : [lineOf(method, query, headers, text)];
    this.requests.push({ method, lines });
    const age = Number(headers.get('x-dynamo-retry-age'));
    return this.onRequest(lines, () => {
      const results = lines.map((line) => this.onLine(line, () => this.#run(line, age)));
      return isBatch ? respond(200, results.map((result) => JSON.stringify(result)).join('\n')) : single(results[0]);
    });
  };

  #run({ op, key, value_base64, idempotency_key, if_match, if_none_match, if_gone }, age) {
    const entry = this.entries.get(key);
    if (op === 'get' && entry?.expires && Date.parse(entry.expires) <= Date.now()) return failure(404, 'not_found');
    if (op === 'get')
      return entry ? { status: 200, ...entry, value_base64: encode(entry.text) } : failure(404, 'not_found');
    const receipt = `${key} ${idempotency_key}`;
    if (this.receipts.has(receipt)) return { status: 204, replayed: true };
    if (age > DAY_SECONDS) return failure(409, 'retry_too_late', { maybe_stored: true });
    if (if_gone && !entry) return failure(412, 'precondition_failed');
    if ((if_none_match && entry) || (if_match && if_match !== entry?.etag)) {
      return failure(412, 'precondition_failed', { maybe_stored: false });
    }
    const change = op === 'delete' ? {} : JSON.parse(decode(value_base64));
    const [base, value] = [change.base_base64, change.value_base64].map((text) => JSON.parse(decode(text)));
    if (change.stored && base && !entry) return failure(412, 'precondition_failed');
    this.receipts.add(receipt);
    if (!change.value_base64) {
      assert.ok(if_match ?? change.stored);
      this.store(key, null);
      return { status: 204 };
    }
    const merged = { ...this.value(key) };
    for (const [name, field] of Object.entries(value)) {
      if (name === 'n') merged.n = (merged.n ?? 0) + field - (base?.n ?? 0);
      else if (field !== base?.[name]) merged[name] = field;
    }
    this.store(key, merged);
    return { status: 204 };
  }

  #watch(query, signal) {
    this.requests.push({ method: 'watch', lines: [] });
    const isWatched = (key) =>
      query.has('key') ? key === query.get('key') : key.startsWith(query.get('prefix') ?? '');
    const start = (stream) => {
      const send = (event, data, id = `c${this.#log.length}`) =>
        stream.enqueue(Buffer.from(`event: ${event}\n${id && `id: ${id}\n`}data: ${JSON.stringify(data)}\n\n`));
      const report = (key, id) => {
        if (!isWatched(key) || !this.isReachable) return;
        const entry = this.entries.get(key);
        const value = entry && query.has('values') ? { value_base64: encode(entry.text) } : {};
        this.changeEvents++;
        send('change', { key, deleted: !entry, etag: entry?.etag ?? '', ...value }, id);
      };
      const since = query.get('since');
      if (!since) {
        for (const key of this.entries.keys()) report(key, '');
        send('ready', { inexact: this.snapshotMark });
      } else if (Number(since.slice(1)) < this.oldestCursor) {
        send('reset', { reason: 'the cursor is too old' });
      } else {
        send('ready', { catching_up: true }, since);
        for (const key of new Set(this.#log.slice(Number(since.slice(1))))) report(key, '');
        send('progress', { caught_up: true });
      }
      const end = (reason) => {
        clearInterval(heartbeat);
        this.#watches.delete(reportLive);
        stream.error(reason);
      };
      const ifReachable = (run) => (this.isReachable ? run() : end(new TypeError('network error')));
      const reportLive = (key) => ifReachable(() => report(key));
      const heartbeat = setInterval(() => ifReachable(() => send('progress', {})), 15000);
      this.#watches.add(reportLive);
      signal.addEventListener('abort', () => end(signal.reason));
    };
    return respond(200, new ReadableStream({ start }), { 'content-type': 'text/event-stream' });
  }
}

function lineOf(method, query, headers, body) {
  const header = (name) => headers.get(name) ?? undefined;
  assert.notEqual(header('if-match'), ETAG_NO_VALUE);
  return {
    op: { GET: 'get', POST: 'update', DELETE: 'delete' }[method],
    key: query.get('key'),
    value_base64: encode(body),
    idempotency_key: header('idempotency-key'),
    if_match: header('if-match'),
    if_none_match: header('if-none-match'),
    if_gone: header('x-dynamo-if-gone'),
  };
}

function single({ status, text, etag, inexact, expires, ...problem }) {
  if (status >= 400) return respond(status, JSON.stringify(problem), { 'content-type': 'application/problem+json' });
  const headers = Object.entries({ etag, 'x-dynamo-inexact': inexact, 'x-dynamo-expires': expires });
  return respond(status, text, Object.fromEntries(headers.filter(([, value]) => value)));
}
