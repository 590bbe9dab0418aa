import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';

test('the operations of a key have consecutive numbers', async (t) => {
  const sent = [];
  t.mock.method(globalThis, 'fetch', async (_, { headers }) => {
    sent.push(headers.get('idempotency-key'));
    return new Response(null, { status: 204, headers: { 'x-dynamo-node': 'n1' } });
  });
  const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
  for (const key of ['a', 'b', 'a', new TextEncoder().encode('b')]) await client.apply('ks', key, {});
  assert.match(sent.join(' '), /^([\w-]+)\/1 (?!\1)([\w-]+)\/1 \1\/2 \2\/2$/);
});
