// Updates of one client that compete for a key, on virtual time.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CounterNode, increment } from './simulation/counter.js';

test('a queue gives up together', async (t) => {
  const node = new CounterNode(t, 5);
  node.refuse = ({ condition }) => (condition ? [412, 'precondition_failed'] : undefined);
  const results = await node.burst(60, 8000);
  assert.ok(results.every(({ inexact }) => inexact === 'partial'));
  assert.equal(node.count, 60);
});

test('a loser reads one primary before it overwrites', async (t) => {
  const node = new CounterNode(t, 1);
  node.refuse = ({ r }) => (r === 'quorum' ? [503, 'quorum_unmet'] : undefined);
  const change = (current) => {
    node.count = 100;
    return increment(current);
  };
  await node.burst(1, 60000, () => node.update(change));
  assert.equal(node.count, 101);
});
