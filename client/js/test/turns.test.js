// Updates of one client that compete for a key, on virtual time.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sleep } from '../dist/sleep.js';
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

/** With this latency, calls 0 to 2 of a burst write alone. Call 3 opens a shared turn at 2.1 s, which ends at 2.4 s. */
const DISTANT_MS = 300;

const failedCalls = (results) => results.flatMap((result, i) => (result instanceof Error || result.inexact ? [i] : []));

test('a large burst sends few writes', async (t) => {
  const node = new CounterNode(t, DISTANT_MS);
  let writes = 0;
  node.refuse = ({ condition }) => {
    if (condition) writes++;
  };
  const results = await node.burst(600, 10000);
  assert.deepEqual([failedCalls(results), node.count], [[], 600]);
  assert.ok(writes <= 300, `${writes} writes`);
});

test('a shared turn gives each call its own result', async (t) => {
  const node = new CounterNode(t, DISTANT_MS);
  const call = () => node.update(increment, { returnValue: true, signal: new AbortController().signal });
  const results = await node.burst(60, 3000, call);
  for (const [i, { value, etag, inexact }] of results.entries()) {
    assert.deepEqual([value.json(), value.etag, etag === '"60"', inexact], [i + 1, etag, i === 59, undefined]);
  }
});

function failBesideRival(node) {
  node.count += 100;
  throw new Error('sold out');
}

for (const [name, count, failed, inSecondRun] of [
  ['fails', 9, [5], () => Promise.reject(new Error('sold out'))],
  ['fails on a value that is never stored', 110, [], failBesideRival],
  ['is slow', 10, [], () => sleep(5000)],
  ['updates the key', 11, [], (node) => node.update()],
]) {
  test(`a shared turn with a function that ${name}`, async (t) => {
    const node = new CounterNode(t, DISTANT_MS);
    let runs = 0;
    const odd = async (current) => {
      runs++;
      if (runs === 2) await inSecondRun(node);
      return increment(current);
    };
    const results = await node.burst(10, 60000, (i) => node.update(i === 5 ? odd : increment));
    assert.deepEqual([node.count, failedCalls(results)], [count, failed]);
  });
}

for (const value of ['1000', undefined]) {
  test(`a shared turn with the invalid value ${value} fails only its call`, async (t) => {
    const node = new CounterNode(t, DISTANT_MS);
    node.refuse = (request) => (request.value >= 1000 ? [413, 'too_large'] : undefined);
    const odd = (current) => (current.json() === 0 ? '1' : value);
    const results = await node.burst(10, 60000, (i) => node.update(i === 5 ? odd : increment));
    assert.deepEqual([node.count, failedCalls(results)], [9, [5]]);
  });
}

test('a shared turn needs equal options', async (t) => {
  const node = new CounterNode(t, DISTANT_MS);
  const results = await node.burst(10, 60000, (i) => node.update(increment, { meta: { odd: `${i === 5}` } }));
  assert.deepEqual([node.count, results[4].etag, results[5].etag], [10, '"5"', '"6"']);
});

for (const isSent of [false, true]) {
  test(`a shared turn outlives an abort ${isSent ? 'after' : 'before'} its put`, async (t) => {
    const node = new CounterNode(t, DISTANT_MS);
    const controller = new AbortController();
    setTimeout(() => controller.abort(new Error('too late')), isSent ? 2300 : 2150);
    const change = async (current) => {
      if (current.json() === 5) await sleep(100);
      return increment(current);
    };
    const results = await node.burst(10, 4000, (i) =>
      node.update(change, i === 3 ? { signal: controller.signal } : {}),
    );
    assert.deepEqual([node.count, failedCalls(results)], [isSent ? 10 : 9, [3]]);
    if (isSent) assert.equal((await results[3].retry()).etag, '"3"');
    else assert.equal(results[3], controller.signal.reason);
  });
}

test('a shared turn stays undecided', async (t) => {
  const node = new CounterNode(t, DISTANT_MS);
  node.refuse = ({ value }) => (value === 10 ? [504, 'timeout'] : undefined);
  const errors = await node.burst(10, 100000);
  node.refuse = () => undefined;
  const results = await node.burst(7, 10000, (i) => errors[3 + i].retry());
  assert.deepEqual([node.count, results[0].etag, results[6].etag], [10, '"3"', '"10"']);
});

test('a shared turn that never wins keeps all its changes', async (t) => {
  const node = new CounterNode(t, DISTANT_MS);
  node.refuse = ({ condition }) => (condition ? [412, 'precondition_failed'] : undefined);
  const results = await node.burst(10, 30000);
  assert.ok(results.every(({ inexact }) => inexact === 'partial'));
  assert.equal(node.count, 10);
});

test('new updates do not starve the queue', async (t) => {
  const node = new CounterNode(t, 5);
  let isDone = false;
  let calls = 1;
  const loop = async () => {
    for (; !isDone; calls++) await node.update();
  };
  const slow = async () => {
    await node.update((current) => sleep(6).then(() => increment(current)));
    isDone = true;
  };
  await node.burst(2, 1000, (i) => (i === 0 ? loop() : slow()));
  assert.equal(node.count, calls);
});

test('a nested update does not wait for its caller', async (t) => {
  const node = new CounterNode(t, 1);
  const change = async (current) => {
    if (current.json() < 4) await node.update();
    return increment(current);
  };
  await node.burst(1, 1000, () => node.update(change));
  assert.equal(node.count, 5);
});
