// Bursts of calls, on virtual time.
import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { sleep } from '../dist/sleep.js';
import { replace, VirtualClock } from './simulation/clock.js';

const endpoints = [1, 2, 3].map((port) => `http://127.0.0.1:${port}`);
const REFUSED = -1;

/** `latencyMs` gets a request's URL and the number of requests in progress. Probes pass at once. */
function simulate(t, options, latencyMs) {
  const clock = new VirtualClock(t);
  const nodes = { running: 0, peak: 0 };
  const headers = { 'x-dynamo-node': 'n1' };
  replace(t, globalThis, 'fetch', async (url, { signal }) => {
    if (url.includes('/readyz')) return new Response(null, { headers });
    const ms = latencyMs(url, nodes.running + 1);
    if (ms === REFUSED) throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });
    nodes.peak = Math.max(nodes.peak, ++nodes.running);
    await sleep(ms, signal).finally(() => nodes.running--);
    return new Response(url.includes('/v1/kv/ks/') ? null : '{"status":204}', { headers });
  });

  /** Starts all calls at once, and returns their errors and the time that they took. */
  const burst = async (count, call) => {
    const started = clock.now;
    let result;
    Promise.allSettled(Array.from({ length: count }, call)).then((outcomes) => {
      result = { errors: outcomes.flatMap(({ reason }) => reason ?? []), ms: clock.now - started };
    });
    while (!result) await clock.advance(100);
    return result;
  };
  const client = new Client({ endpoints, ...options });
  return { clock, nodes, client, burst, put: (options) => client.put('ks', 'k', '', options) };
}

test('a burst waits its turn, for longer than the timeout', async (t) => {
  const { nodes, burst, put } = simulate(t, { timeoutMs: 1000 }, (_, running) => 2 * running);
  const { errors, ms } = await burst(1500, put);
  assert.deepEqual(errors, []);
  assert.ok(nodes.peak < 300 && ms < 3500, `${nodes.peak} at a time, in ${ms} ms`);
});

test('the slow start of a burst counts toward no timeout, and is no outage', async (t) => {
  let requests = 0;
  const { clock, burst, put } = simulate(t, { endpoints: endpoints.slice(0, 1) }, () =>
    ++requests === 1 ? REFUSED : 50,
  );
  // Unlike the virtual clock's own timers, these cannot turn back the time that has passed.
  const { setTimeout } = globalThis;
  let blockedUntil = 0;
  const catchUp = (run) => () => {
    clock.now = Math.max(clock.now, blockedUntil);
    run();
  };
  replace(t, globalThis, 'setTimeout', (run, ms) => setTimeout(catchUp(run), ms));
  const { errors } = await burst(300, () => {
    clock.now += 100; // the processor time of a call on a very busy machine
    blockedUntil = clock.now;
    return put();
  });
  assert.deepEqual(errors, []);
});

test('slow first requests do not pass for distance', async (t) => {
  let requests = 0;
  const { nodes, burst, put } = simulate(t, { endpoints: endpoints.slice(0, 1) }, (_, running) =>
    ++requests <= 64 ? 1000 : running,
  );
  await burst(64, put);
  await burst(1200, put);
  assert.ok(nodes.peak < 600, `${nodes.peak} at a time`);
});

for (const share of [1, 2]) {
  test(`many requests are under way if one of ${share} is distant`, async (t) => {
    let requests = 0;
    const { burst, put } = simulate(t, {}, () => (requests++ % share === 0 ? 200 : 1));
    const { errors, ms } = await burst(300, () => put().then(put).then(put));
    assert.deepEqual(errors, []);
    assert.ok(ms < 3 * 200 + 60, `${ms} ms`);
  });
}

test('many requests are under way if reads are near and writes are distant', async (t) => {
  const latencyMs = (url) => (url.includes('near') ? 1 : 200);
  const { client, burst, put } = simulate(t, { endpoints: endpoints.slice(0, 1) }, latencyMs);
  const { errors, ms } = await burst(400, () => client.get('ks', 'near').then(() => put()));
  assert.deepEqual(errors, []);
  assert.ok(ms < 200 + 120, `${ms} ms`);
});

test('slow batches starve no call', async (t) => {
  const latencyMs = (url) => (url.includes('/slow') ? 2000 : 1);
  const { clock, client, burst, put } = simulate(t, { endpoints: endpoints.slice(0, 1) }, latencyMs);
  const batches = Array.from({ length: 200 }, () => client.batch('slow', [{ op: 'put', key: 'k', value: '' }]));
  assert.deepEqual(await burst(64, put), { errors: [], ms: 1 });
  await Promise.all([...batches, clock.advance(5000)]);
});

test('a node that falls silent during a burst holds up no other call', async (t) => {
  let requests = 0;
  let silent;
  const { clock, burst, put } = simulate(t, {}, (url, running) => {
    if (++requests === 300) silent = url;
    return url === silent ? 60000 : running / 10;
  });
  const started = clock.now;
  const ends = [];
  const { errors } = await burst(1000, () => put().then(() => ends.push(clock.now - started)));
  assert.ok(errors.length < 300 && errors.every(({ code }) => code === 'undecided'), `${errors.length} errors`);
  assert.ok(Math.max(...ends) < 1000, `${Math.max(...ends)} ms`); // the timeout is 5,000
});

test('an abort ends the wait, and waiting calls share one listener', async (t) => {
  const { nodes, burst, put } = simulate(t, { maxConnections: 1 }, () => 2000);
  const first = put();
  const caller = new AbortController();
  setTimeout(() => {
    assert.equal(getEventListeners(caller.signal, 'abort').length, 1);
    caller.abort('stop');
  }, 1000);
  assert.deepEqual(await burst(3, () => put({ signal: caller.signal })), { errors: Array(3).fill('stop'), ms: 1000 });
  assert.equal(getEventListeners(caller.signal, 'abort').length, 0);
  assert.deepEqual((await burst(1, () => Promise.all([first, put()]))).errors, []);
  assert.equal(nodes.peak, 1);
});

test('the wait is no retry time', async (t) => {
  const isRestarting = () => Math.floor((clock.now - started) / 1000) === 20;
  const { clock, burst, put } = simulate(t, { maxConnections: 2 }, () => (isRestarting() ? REFUSED : 500));
  const started = clock.now;
  assert.deepEqual((await burst(100, put)).errors, []);
});

test("the wait is no retry time for a batch's items", async (t) => {
  const { client, burst } = simulate(t, { maxConnections: 1, endpoints: endpoints.slice(0, 1) }, () => 1000);
  const { fetch } = globalThis;
  let requests = 0;
  replace(t, globalThis, 'fetch', async (url, init) => {
    const response = await fetch(url, init);
    return ++requests === 15 ? new Response('{"status":503,"code":"not_ready"}', response) : response;
  });
  const { errors } = await burst(20, () => client.batch('ks', [{ op: 'apply', key: 'k', operation: {} }]));
  assert.deepEqual([errors, requests], [[], 21]);
});

test('waiting calls fail as not sent in an outage', async (t) => {
  const { burst, put } = simulate(t, { maxConnections: 2 }, () => 60000);
  const { errors, ms } = await burst(100, put);
  assert.deepEqual([errors.length, errors.filter(({ maybeStored }) => maybeStored).length, ms], [100, 4, 10000]);
});

test('the function of an update may call the client', async (t) => {
  const { client, burst, put } = simulate(t, { maxConnections: 1 }, () => 1);
  const { errors } = await burst(3, () => client.update('ks', 'k', () => put().then(() => 'v')));
  assert.deepEqual(errors, []);
});

test('a burst outlasts a slow token function', async (t) => {
  const { burst, put } = simulate(
    t,
    { token: () => sleep(6000).then(() => 'token'), tokenMaxAgeMs: Infinity },
    () => 1,
  );
  assert.deepEqual((await burst(300, put)).errors, []);
});
