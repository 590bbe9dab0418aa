import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';

/** Returns a client whose writes succeed, and their idempotency keys. */
function record(t) {
  const sent = [];
  t.mock.method(globalThis, 'fetch', async (_, { headers }) => {
    sent.push(headers.get('idempotency-key'));
    return new Response(null, { status: 204, headers: { 'x-dynamo-node': 'n1' } });
  });
  return { sent, client: new Client({ endpoints: ['http://127.0.0.1:1'] }) };
}

test('the operations of a key have consecutive numbers', async (t) => {
  const { client, sent } = record(t);
  for (const key of ['a', 'b', 'a', new TextEncoder().encode('b')]) await client.apply('ks', key, {});
  assert.match(sent.join(' '), /^([\w-]+)\/1 (?!\1)([\w-]+)\/1 \1\/2 \2\/2$/);
});

test('bursts on different keys share their names', async (t) => {
  const { client, sent } = record(t);
  const keys = ['a', 'b', 'c'];
  const burst = 10;
  for (const key of keys) await Promise.all(Array.from({ length: burst }, () => client.apply('ks', key, {})));
  assert.equal(new Set(sent).size, keys.length * burst);
  assert.equal(new Set(sent.map((key) => key.split('/')[0])).size, keys.length + burst - 1);
});
