// The client decides at import whether it runs in a browser, so these cases need their own process.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { replace, VirtualClock } from './simulation/clock.js';

globalThis.document = {};
const { Client } = await import('dynamo-client');
const { holdWatchLock, inTurn } = await import('../dist/web-locks.js');

test('an idle page sends nothing, even while an endpoint is down', async (t) => {
  const clock = new VirtualClock(t);
  const methods = [];
  let down;
  replace(t, globalThis, 'fetch', async (url, { method }) => {
    methods.push(url.includes('/readyz') ? 'probe' : method);
    down ??= new URL(url).origin;
    if (url.startsWith(down)) throw new TypeError('Failed to fetch');
    return new Response('', { headers: { 'x-dynamo-node': 'n1' } });
  });
  const client = new Client({ endpoints: [1, 2, 3].map((port) => `http://127.0.0.1:${port}`) });
  const requestsWithin = async (ms, call) => {
    await Promise.all([call, clock.advance(ms)]);
    return methods.splice(0);
  };
  const hour = 3600000;
  assert.deepEqual(await requestsWithin(hour, client.get('ks', 'k')), ['GET', 'GET']);
  assert.deepEqual(await requestsWithin(hour, client.apply('ks', 'k', {})), ['POST']);
  assert.deepEqual(await requestsWithin(20000, client.put('ks', 'k', '')), ['probe', 'PUT']);
  assert.deepEqual(await requestsWithin(hour, client.put('ks', 'k', '')), ['PUT']);
});

test('each write of a batch is safe if the browser resends it', async (t) => {
  let lines;
  t.mock.method(globalThis, 'fetch', async (_, { body }) => {
    lines = Buffer.from(body).toString().trim().split('\n').map(JSON.parse);
    const results = `{"status":503}\n${'{"status":204}\n'.repeat(4)}{"status":409,"code":"stale_context"}\n`;
    return new Response(results, { headers: { 'x-dynamo-node': 'n1' } });
  });
  const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
  const batch = client.batch('ks', [
    { op: 'apply', key: 'k', operation: {} },
    { op: 'apply', key: 'k', operation: {} },
    { op: 'put', key: 'k', value: 'v' },
    { op: 'delete', key: 'k', idempotencyKey: 'own' },
    { op: 'get', key: 'k' },
    { op: 'put', key: 'k', value: 'v', context: 'Ag' },
  ]);
  await assert.rejects(batch, ({ results }) => results[0].error.maybeStored && results[5].error.maybeStored);
  assert.match(lines.map((line) => line.idempotency_key ?? '-').join(' '), /^(\S+)\/1 \1\/2 \S{3,}\/3 own - -$/);
});

for (const [name, maybe_stored, wantCalls, wantRetry] of [
  ['runs again if the refusal rules out a resent request', false, 2, false],
  ['is retried if the refusal may be that of a resent request', undefined, 1, true],
]) {
  test(`an update ${name}`, async (t) => {
    const retries = [];
    t.mock.method(globalThis, 'fetch', async (_, request) => {
      const headers = { 'x-dynamo-node': 'n1', 'x-dynamo-context': 'Ag' };
      if (request.method === 'GET') return new Response('1', { headers });
      retries.push(request.headers.has('x-dynamo-retry-age'));
      if (retries.length > 1) return new Response(null, { status: 204, headers });
      headers['content-type'] = 'application/problem+json';
      return Response.json({ code: 'stale_context', maybe_stored }, { status: 409, headers });
    });
    const change = t.mock.fn(() => '2');
    await new Client({ endpoints: ['http://127.0.0.1:1'] }).update('ks', 'k', change);
    assert.equal(change.mock.callCount(), wantCalls);
    assert.deepEqual(retries, [false, wantRetry]);
  });
}

const NODE = { 'x-dynamo-node': 'n1' };
const newClient = () => new Client({ endpoints: ['http://127.0.0.1:1'], retryTimeoutMs: 0 });

function refusal(status, code) {
  const headers = { ...NODE, 'content-type': 'application/problem+json' };
  return Response.json({ code, detail: '', maybe_stored: false }, { status, headers });
}

for (const [status, code, want] of [
  [503, 'quorum_unmet', true],
  [507, 'disk_full', true],
  [500, 'internal', true],
  [429, 'overloaded', true],
  [412, 'precondition_failed', false],
  [422, 'value_refused', false],
]) {
  test(`a write that gets ${status} ${want ? 'may' : 'cannot'} have been stored by a resent request`, async (t) => {
    t.mock.method(globalThis, 'fetch', async () => refusal(status, code));
    const client = newClient();
    await assert.rejects(client.create('ks', 'k', 'v'), { maybeStored: want });
    await assert.rejects(client.put('ks', 'k', 'v'), { maybeStored: want });
    await assert.rejects(client.batch('ks', [{ op: 'put', key: 'k', value: 'v' }]), { maybeStored: want });
    await assert.rejects(client.deleteKeyspace('ks'), { maybeStored: want, code });
    await assert.rejects(client.get('ks', 'k'), { maybeStored: false, code });
  });
}

test('a 503 repeats the write, and not the function of an update', async (t) => {
  const writes = [];
  t.mock.method(globalThis, 'fetch', async (_, { method, headers }) => {
    if (method !== 'GET') {
      const isFirst = writes.push(headers.get('if-none-match')) % 2 === 1;
      return isFirst ? refusal(503, 'quorum_unmet') : new Response(null, { status: 204, headers: NODE });
    }
    const missing = refusal(404, 'not_found');
    missing.headers.set('x-dynamo-context', 'Ag');
    return missing;
  });
  const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
  const change = t.mock.fn(() => '1');
  await client.update('ks', 'k', change);
  await client.put('ks', 'k', 'v');
  assert.equal(change.mock.callCount(), 1);
  assert.deepEqual(writes, ['*', '*', null, null]);
});

function setNavigator(t, value) {
  const original = Object.getOwnPropertyDescriptor(globalThis, 'navigator');
  Object.defineProperty(globalThis, 'navigator', { value, configurable: true });
  t.after(() => (original ? Object.defineProperty(globalThis, 'navigator', original) : delete globalThis.navigator));
}

for (const [name, idOf, isCached, wantRequests] of [
  ['a node', (own) => own, false, 1],
  ['a mock', () => undefined, false, 1],
  ['a proxy that adds an ID', (own) => `proxy, ${own}`, false, 1],
  ['a proxy that replaces IDs', (_, count) => `proxy-${count}`, false, 2],
  ['a cache', (own) => `${own.slice(0, -3)}!`, true, 1],
  ['a cache with a foreign ID', () => 'd26b86fd3068c1641524ae07', true, 2],
]) {
  test(`a page with a service worker recognizes the answer of ${name}`, async (t) => {
    setNavigator(t, { serviceWorker: { controller: {} } });
    let count = 0;
    t.mock.method(globalThis, 'fetch', async (_, { headers }) => {
      const id = idOf(headers.get('x-request-id'), count++);
      return new Response('v', { headers: { ...NODE, ...(id && { 'x-request-id': id }) } });
    });
    const read = newClient().get('ks', 'k');
    if (isCached) await assert.rejects(read, { code: 'unreachable', message: /service worker's cache/ });
    else assert.equal((await read).text(), 'v');
    assert.equal(count, wantRequests);
  });
}

for (const want of [['POST'], ['POST', 'GET']]) {
  test(`a page with a service worker watches with ${want.join(', and after a 405 with ')}`, async (t) => {
    setNavigator(t, { serviceWorker: { controller: {} } });
    const methods = [];
    t.mock.method(globalThis, 'fetch', async (_, { method }) => {
      if (methods.push(method) < want.length) return refusal(405, 'method_not_allowed');
      return new Response('event: ready\n\n', { headers: { 'content-type': 'text/event-stream' } });
    });
    for await (const _ of newClient().watch('ks')) break;
    assert.deepEqual(methods, want);
  });
}

test('a turn takes the lock of a frozen tab, and the turns of a page stay in order', async (t) => {
  const clock = new VirtualClock(t);
  let isFrozen = true;
  const request = (_, { signal, steal }, run) => {
    isFrozen &&= !steal;
    if (!isFrozen) return run();
    return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
  };
  setNavigator(t, { locks: { request } });
  const log = [];
  const turn = (name) => async () => {
    log.push(`${name} starts`);
    await new Promise((resolve) => setTimeout(resolve, 60000));
    log.push(`${name} ends`);
  };
  const controller = new AbortController();
  const turns = [inTurn('poll', turn('a')), inTurn('poll', turn('b'), controller.signal), inTurn('poll', turn('c'))];
  controller.abort(new Error('closed'));
  await assert.rejects(turns[1], /closed/);
  await clock.advance(9000);
  assert.deepEqual(log, []);
  await clock.advance(200000);
  assert.deepEqual(log, ['a starts', 'a ends', 'c starts', 'c ends']);
});

for (const [name, locks] of [
  ['without Web Locks', undefined],
  ['with blocked storage', { request: () => Promise.reject(new DOMException('', 'SecurityError')) }],
]) {
  test(`a page ${name} counts its own watches, and takes turns`, async (t) => {
    setNavigator(t, { locks });
    const [first, rest] = [new AbortController(), new AbortController()];
    t.after(() => rest.abort());
    const hold = ({ signal }) => holdWatchLock(2, signal);
    assert.deepEqual([await hold(first), await hold(rest), await hold(rest)], [true, true, false]);
    first.abort();
    assert.equal(await inTurn('poll', async () => 'done'), 'done');
    assert.equal(await hold(rest), true);
  });
}
