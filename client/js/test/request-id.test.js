// The errors of batches and administrative calls have the ID of the request that has failed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';

function clientWithResponse(t, status, body) {
  const headers = { 'x-dynamo-node': 'n1', 'x-request-id': 'r1', 'content-type': 'application/problem+json' };
  t.mock.method(globalThis, 'fetch', async () => new Response(body, { status, headers }));
  return new Client({ endpoints: ['http://127.0.0.1:1'] });
}

const items = [
  { op: 'put', key: 'a', value: 'v' },
  { op: 'get', key: 'b' },
];

for (const [name, status, body] of [
  ['failed items', 200, '{"status":400,"code":"bad_key"}\n'.repeat(items.length)],
  ['an invalid response', 200, ''],
  ['a refused request', 400, '{"code":"bad_request","detail":""}'],
]) {
  test(`a batch with ${name}`, async (t) => {
    const client = clientWithResponse(t, status, body);
    const error = await client.batch('ks', items).catch((thrown) => thrown);
    const ids = error.results.map((result) => result.error.requestId);
    assert.deepEqual([error.requestId, ...ids], ['r1', 'r1', 'r1']);
  });
}

test('an administrative call that finds nothing', async (t) => {
  const client = clientWithResponse(t, 404, '{"code":"not_found","detail":""}');
  await assert.rejects(client.deleteKeyspace('ks'), { code: 'not_found', requestId: 'r1' });
});
