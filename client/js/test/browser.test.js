// The client decides at import whether it runs in a browser, so these cases need their own process.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { replace, VirtualClock } from './simulation/clock.js';

globalThis.document = {};
const { Client } = await import('dynamo-client');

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
