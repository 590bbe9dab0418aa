// The requests of a batch. tests/clients checks their effects on real nodes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';

/** Returns a client whose batches succeed, and for each request its header and the keys of its lines. */
function record(t) {
  const requests = [];
  t.mock.method(globalThis, 'fetch', async (_, { headers, body }) => {
    const lines = Buffer.from(body).toString().trim().split('\n').map(JSON.parse);
    requests.push([headers.get('idempotency-key'), ...lines.map((line) => line.idempotency_key)].join());
    return new Response('{"status":204}\n'.repeat(lines.length), { headers: { 'x-dynamo-node': 'n1' } });
  });
  return { requests, client: new Client({ endpoints: ['http://127.0.0.1:1'] }) };
}

const put = { op: 'put', key: 'k', value: 'v' };
const items = [put, { op: 'get', key: 'k' }, { op: 'apply', key: 'k', operation: {} }];

test('operations share a name across batches', async (t) => {
  const { client, requests } = record(t);
  await client.batch('ks', items);
  await client.batch('ks', items);
  assert.match(requests.join(' '), /^([\w-]+),,,([\w-]+)\/1 (?!\1)[\w-]+,,,\2\/2$/);
});

test('the options and exact contexts decide the keys', async (t) => {
  const { client, requests } = record(t);
  await client.batch('ks', items, { idempotencyKey: 'k' });
  await client.batch('ks', items, { noRetry: true });
  await client.batch('ks', [{ ...put, context: 'AgAA' }, put]);
  assert.match(requests.join(' '), /^k,k\/1,,k\/3 ,,, ,,[\w-]+\/2$/);
  await assert.rejects(client.batch('ks', items, { idempotencyKey: 'k'.repeat(101) }), TypeError);
});

test('a batch is split by bytes, not characters', async (t) => {
  const { client, requests } = record(t);
  const large = { op: 'delete', key: '茶'.repeat(6 * 2 ** 20) };
  await client.batch('ks', [put, large, large], { idempotencyKey: 'k' });
  assert.deepEqual(requests, ['k,k/1,k/2', 'k:2,k/3']);
});
