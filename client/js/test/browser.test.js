// The client decides at import whether it runs in a browser, so these cases need their own process.
import assert from 'node:assert/strict';
import { test } from 'node:test';

globalThis.document = {};
const { Client } = await import('dynamo-client');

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
