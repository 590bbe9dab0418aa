// The polls of a hidden tab, on virtual time. tests/browser has real tabs.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client, follow } from 'dynamo-client';
import { followChanges } from '../dist/follow.js';
import { replace, VirtualClock } from './simulation/clock.js';

/** A node whose cursor is the number of changes so far. */
class Node {
  changes = ['a', 'b'];
  requests = [];
  connections = 0;
  delayMs = 10;
  /** Either 'catches up' or 'never catches up'. */
  kind;

  constructor(t, kind) {
    this.kind = kind;
    this.clock = new VirtualClock(t);
    this.page = Object.assign(new EventTarget(), { hidden: true });
    replace(t, globalThis, 'document', this.page);
    replace(t, globalThis, 'fetch', async (url, { signal }) => this.#respond(new URL(url), signal));
    this.client = new Client({ endpoints: ['http://127.0.0.1:1', 'http://127.0.0.1:2'] });
    this.controller = new AbortController();
    t.after(() => this.controller.abort());
  }

  #respond({ port, searchParams }, signal) {
    if (port === '1') throw new TypeError('Failed to fetch');
    const since = searchParams.get('since');
    this.requests.push(since);
    this.connections++;
    const start = (stream) => {
      signal.addEventListener('abort', () => {
        this.connections--;
        stream.error(signal.reason);
      });
      const send = (event, data, id = '') => {
        if (!signal.aborted)
          stream.enqueue(Buffer.from(`event: ${event}\nid: ${id}\ndata: ${JSON.stringify(data)}\n\n`));
      };
      const sendChange = (key, id) => send('change', { key, etag: '"e"', value_base64: '' }, id);
      if (since === 'expired') return send('reset', { reason: 'too old' });
      if (!since) {
        for (const key of this.changes) sendChange(key);
        return send('ready', {}, this.changes.length);
      }
      send('ready', { catching_up: true }, since);
      setTimeout(() => {
        for (let i = Number(since); i < this.changes.length; i++) sendChange(this.changes[i], i + 1);
        if (this.kind === 'catches up') send('progress', { caught_up: true }, this.changes.length);
      }, this.delayMs);
    };
    return new Response(new ReadableStream({ start }), { headers: { 'content-type': 'text/event-stream' } });
  }

  /** Returns a function that lets time pass, and returns the keys and the events other than "progress" in it. */
  observe(follower, options) {
    const seen = [];
    (async () => {
      for await (const event of follower(this.client, 'ks', {
        prefix: '',
        signal: this.controller.signal,
        ...options,
      })) {
        if (event.type !== 'progress') seen.push(event.key ?? event.type);
      }
    })().catch((error) => seen.push(error));
    return (ms) => this.clock.advance(ms).then(() => seen.splice(0).join(' '));
  }
}

for (const kind of ['catches up', 'never catches up']) {
  test(`follow loads a prefix once, however its tab is hidden and shown: ${kind}`, async (t) => {
    const node = new Node(t, kind);
    const within = node.observe(follow);
    assert.equal(await within(1000), 'reset a b ready');
    assert.equal(node.connections, 0);
    node.changes.push('c');
    assert.equal(await within(60000), 'c');
    assert.ok(node.requests.length > 3, 'each poll ends');
    node.changes.push('d');
    node.page.hidden = false;
    node.page.dispatchEvent(new Event('visibilitychange'));
    assert.equal(await within(1000), 'd');
    assert.equal(node.connections, 1);
    assert.equal(node.requests.filter((since) => !since).length, 1);
  });
}

test('polls get the changes of a slow node', async (t) => {
  const node = new Node(t, 'catches up');
  const within = node.observe(follow);
  await within(1000);
  node.delayMs = 3000;
  node.changes.push('c');
  assert.equal(await within(10000), 'c');
});

for (const hidden of [true, false]) {
  for (const [kind, since, want] of [
    ['catches up', '1', 'b ready'],
    ['catches up', 'expired', 'reset a b ready'],
    ['never catches up', '1', 'b'],
  ]) {
    test(`only complete events end with ready: ${kind}, since ${since}, hidden ${hidden}`, async (t) => {
      const node = new Node(t, kind);
      node.page.hidden = hidden;
      assert.equal(await node.observe(followChanges, { since })(kind === 'never catches up' ? 30000 : 3000), want);
    });
  }
}
