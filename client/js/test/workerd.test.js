// The client detects its runtime when it is imported, so these tests need their own process.
import assert from 'node:assert/strict';
import { test } from 'node:test';

Object.defineProperty(globalThis, 'navigator', { value: { userAgent: 'Cloudflare-Workers' } });
const { CounterNode, increment } = await import('./simulation/counter.js');

test('an update does not wait for one of a request that has ended', async (t) => {
  const node = new CounterNode(t, 1);
  const endInSecondRun = (current) => (current.json() === 0 ? increment(current) : new Promise(() => {}));
  node.update(endInSecondRun);
  node.update(endInSecondRun);
  await node.clock.advance(100);
  await node.burst(20, 50);
  assert.equal(node.count, 21);
});
