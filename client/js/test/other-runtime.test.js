// The client detects its runtime when it is imported. TestRuntimes in tests/clients runs the real ones.
import assert from 'node:assert/strict';
import { test } from 'node:test';

Object.defineProperty(globalThis, 'navigator', { value: { userAgent: 'Unknown/1.0' } });
const { Client } = await import('dynamo-client');

test('a refused connection may follow a stored write in a runtime that only imitates Node.js', async (t) => {
  const cause = Object.assign(new Error('refused'), { code: 'ECONNREFUSED', syscall: 'connect' });
  t.mock.method(globalThis, 'fetch', () => Promise.reject(new TypeError('fetch failed', { cause })));
  const client = new Client({ endpoints: ['http://127.0.0.1:1'], retryTimeoutMs: 0 });
  await assert.rejects(client.put('ks', 'k', 'v'), { maybeStored: true });
  await assert.rejects(client.get('ks', 'k'), { maybeStored: false });
});
