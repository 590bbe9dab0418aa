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

/**
 * Returns a client whose node answers two gets of each batch with their keys, and the others with 413. It always
 * refuses the key "huge" with 413, and the key "busy" twice with 503. `requests` has the keys of each request,
 * followed by "!" if it requires receipts.
 */
function limitedNode(t, options) {
  const requests = [];
  let busy = 2;
  t.mock.method(globalThis, 'fetch', async (url, { body }) => {
    const lines = Buffer.from(body).toString().trim().split('\n').map(JSON.parse);
    const keys = lines.filter(({ op }) => op).map(({ key }) => key);
    requests.push(keys.join() + (`${url}`.includes('require_receipts') ? '!' : ''));
    let room = 2;
    const results = lines.map(({ op, key }) => {
      if (!op) return { status: 400, code: 'bad_key' };
      if (key === 'busy' && busy-- > 0) return { status: 503, code: 'overloaded' };
      if (key === 'huge' || (op === 'get' && room-- <= 0)) return { status: 413, code: 'too_large' };
      return { status: 200, context: key };
    });
    const text = results.map((result) => JSON.stringify(result)).join('\n');
    return new Response(text, { headers: { 'x-dynamo-node': 'n1' } });
  });
  return { requests, client: new Client({ endpoints: ['http://127.0.0.1:1'], ...options }) };
}

// `words` has the keys of gets, and those of puts after a "+".
for (const { words, sent, failed = '', noRetry = false, retryTimeoutMs = 600_000 } of [
  { words: 'a b c d e', sent: 'a,b,c,d,e c,d,e e', retryTimeoutMs: 0 },
  { words: 'a b c d e', sent: 'a,b,c,d,e c,d,e e', noRetry: true },
  { words: '+c a b c', sent: 'c,a,b,c c' },
  { words: 'a b c +c d', sent: 'a,b,c,c,d d', failed: 'c' },
  { words: 'a huge', sent: 'a,huge huge', failed: 'huge' },
  { words: 'a +huge', sent: 'a,huge', failed: 'huge' },
  { words: 'a busy', sent: 'a,busy busy busy' },
  { words: 'a busy', sent: 'a,busy', failed: 'busy', retryTimeoutMs: 0 },
  { words: '+a busy', sent: 'a,busy busy busy' },
  { words: '+busy a b c', sent: 'busy,a,b,c busy busy c' },
  { words: 'busy a b c', sent: 'busy,a,b,c c', failed: 'busy', noRetry: true },
]) {
  test(`refused gets: ${words}, noRetry ${noRetry}, timeout ${retryTimeoutMs}`, async (t) => {
    const { client, requests } = limitedNode(t, { retryTimeoutMs });
    const batch = words.split(' ').map((key) => (key[0] === '+' ? { ...put, key: key.slice(1) } : { op: 'get', key }));
    const results = await client.batch('ks', batch, { noRetry }).catch((error) => error.results);
    const failedKeys = batch.map(({ key }) => key).filter((key, i) => results[i].context !== key);
    assert.equal(requests.join(' '), sent);
    assert.equal(failedKeys.join(' '), failed);
  });
}
