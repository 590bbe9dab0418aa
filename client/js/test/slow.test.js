// Nodes that report that they are slow, on virtual time.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { sleep } from '../dist/sleep.js';
import { replace, VirtualClock } from './simulation/clock.js';

const [n1, n2] = [1, 2].map((port) => `http://127.0.0.1:${port}`);

/**
 * The client begins at its first endpoint. `faults` has "slow", "down" or "off" for an endpoint, and `delays` the
 * milliseconds of its calls.
 */
function simulate(t, endpoints) {
  const clock = new VirtualClock(t);
  const faults = {};
  const delays = {};
  const probes = [];
  let served;
  replace(t, Math, 'random', () => 0);
  replace(t, globalThis, 'fetch', async (url, { signal }) => {
    const { origin, pathname, search } = new URL(url);
    if (faults[origin] === 'down') throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });
    if (pathname === '/readyz') probes.push(origin);
    if (faults[origin] === 'off') await sleep(60000, signal);
    const isSlow = faults[origin] === 'slow';
    // A probe takes longer than the call that starts it.
    await sleep(pathname === '/readyz' ? 20 : (delays[origin] ?? 1), signal);
    if (pathname !== '/readyz') served[origin] = (served[origin] ?? 0) + 1;
    const headers = { 'x-dynamo-node': 'n', ...(isSlow && { 'x-dynamo-slow': 'true' }) };
    return new Response(null, { status: isSlow && search.includes('majority') ? 503 : 200, headers });
  });
  const client = new Client({ endpoints });

  /** Makes 30 calls in three seconds, and counts them by endpoint. */
  const countCalls = async () => {
    served = {};
    for (let i = 0; i < 30; i++) await Promise.all([client.put('ks', 'k', ''), clock.advance(100)]);
    return served;
  };
  /** Makes a read, which gets an early copy if it is late. */
  const read = () => Promise.all([client.get('ks', 'k'), clock.advance(300)]);
  return { faults, delays, probes, countCalls, read };
}

test('the client leaves a slow endpoint, and returns to it', async (t) => {
  const { faults, countCalls } = simulate(t, [n1, n2]);
  assert.deepEqual(await countCalls(), { [n1]: 30 });
  faults[n1] = 'slow';
  assert.deepEqual(await countCalls(), { [n1]: 1, [n2]: 29 });
  assert.deepEqual(await countCalls(), { [n2]: 30 });
  faults[n1] = undefined;
  await countCalls();
  assert.deepEqual(await countCalls(), { [n1]: 30 });
});

test('the client returns to a slow endpoint that an early copy has overtaken', async (t) => {
  const { faults, delays, countCalls, read } = simulate(t, [n1, n2]);
  await countCalls();
  delays[n1] = 500;
  await read();
  assert.deepEqual(await countCalls(), { [n2]: 30 });
  faults[n1] = 'slow'; // the other members have noticed it
  for (let i = 0; i < 5; i++) assert.deepEqual(await countCalls(), { [n2]: 30 });
  faults[n1] = delays[n1] = undefined;
  await countCalls();
  assert.deepEqual(await countCalls(), { [n1]: 30 });
});

for (const [fault, maxProbes] of Object.entries({ off: 1, late: 10 })) {
  test(`the client stays away from an overtaken endpoint that was only ${fault}`, async (t) => {
    const { faults, delays, probes, countCalls, read } = simulate(t, [n1, n2]);
    await countCalls();
    faults[n1] = fault;
    delays[n1] = 500;
    await read();
    probes.length = 0;
    await countCalls();
    faults[n1] = delays[n1] = undefined;
    for (let i = 0; i < 6; i++) assert.deepEqual(await countCalls(), { [n2]: 30 });
    assert.ok(probes.length <= maxProbes, `${probes.length} probes`);
  });
}

test('the client leaves a slow endpoint for one that has failed earlier', async (t) => {
  const { faults, countCalls } = simulate(t, [n1, n2]);
  await countCalls();
  faults[n1] = 'down';
  await countCalls();
  Object.assign(faults, { [n1]: undefined, [n2]: 'slow' });
  await countCalls();
  assert.deepEqual(await countCalls(), { [n1]: 30 });
});

for (const endpoints of [[n1], [n1, n2]]) {
  test(`a slow endpoint serves if no other of ${endpoints.length} does`, async (t) => {
    const { faults, countCalls } = simulate(t, endpoints);
    faults[n1] = 'slow';
    await countCalls();
    faults[n2] = 'down';
    assert.deepEqual(await countCalls(), { [n1]: 30 });
  });
}
