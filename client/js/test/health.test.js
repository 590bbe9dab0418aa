// The health of endpoints and early copies, on virtual time. The tables are shared with the other clients.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { Health } from '../dist/health.js';
import { sleep } from '../dist/sleep.js';
import { replace, VirtualClock } from './simulation/clock.js';

const endpoints = [1, 2, 3].map((port) => `http://127.0.0.1:${port}`);
const readLines = (name) => readFileSync(new URL(`../../testdata/${name}`, import.meta.url), 'utf8').split('\n');
const isCase = (line) => /^\w/.test(line);

function response(status = 200, extra = {}) {
  const headers = { 'x-dynamo-node': 'n1', 'x-request-id': status, 'content-type': 'application/problem+json' };
  return new Response('{"code":"refused","maybe_stored":false}', { status, headers: { ...headers, ...extra } });
}

const calls = {
  get: (client) => client.get('ks', 'k'),
  apply: (client) => client.apply('ks', 'k', {}),
  create: (client) => client.create('ks', 'k', ''),
  'create-w1': (client) => client.create('ks', 'k', '', { w: 1 }),
  put: (client) => client.put('ks', 'k', ''),
  'exact-put': (client) => client.put('ks', 'k', '', { context: 'Ag' }),
  'plain-put': (client) => client.put('ks', 'k', '', { context: 'AQ' }),
};

/** Returns the outcome of a call and its milliseconds. */
async function measure(clock, call) {
  const started = clock.now;
  const outcome = call.then(
    () => 'ok',
    (error) => (error.maybeStored ? error.code : error.requestId),
  );
  const result = outcome.then((text) => [text, clock.now - started]);
  await clock.advance(20000);
  return result;
}

test('the model of health', () => {
  let health;
  for (const line of readLines('health.txt')) {
    const [time, action, word, ms] = line.split(' ');
    const now = Number(time);
    if (!isCase(line)) health = new Health();
    else if (action === 'state') assert.equal(health.state(now), word, line);
    else if (action === 'copy') assert.equal(health.copyDelay(word), Number(ms), line);
    else if (action === 'probe') assert.equal(`${health.startProbe(now)}`, word, line);
    else if (action === 'served') health.served(word, Number(ms));
    else health[action](now, word);
  }
});

for (const line of readLines('copies.txt').filter(isCase)) {
  test(`early copies: ${line}`, async (t) => {
    const clock = new VirtualClock(t);
    const [call, want, maxMs, ...steps] = line.split(/ +/);
    let attempts = 0;
    replace(t, globalThis, 'fetch', async (url, { signal }) => {
      if (url.includes('/readyz')) return response();
      const [ms, status] = steps[attempts++].split(':');
      await sleep(Number(ms), signal);
      if (status === 'lost') throw new TypeError('fetch failed');
      return response(Number(status));
    });
    const client = new Client({ endpoints });
    const [name, times = '0'] = call.split('@');
    const results = times.split(',').map((at) => sleep(Number(at)).then(() => calls[name](client)));
    const [outcome, ms] = await measure(clock, Promise.all(results));
    assert.deepEqual([outcome, attempts], [want, steps.length]);
    assert.ok(ms <= Number(maxMs), `${ms} ms`);
  });
}

for (const [name, call] of Object.entries(calls)) {
  test(`${name} is prompt while each machine in turn is off, and leaves nothing running`, async (t) => {
    const clock = new VirtualClock(t);
    let off;
    let waiting = 0;
    let wasted = 0;
    replace(t, globalThis, 'fetch', async (url, { signal }) => {
      if (!url.startsWith(off)) return response();
      waiting++;
      wasted++;
      return sleep(60000, signal).finally(() => waiting--);
    });
    const client = new Client({ endpoints });
    const checkIdle = () => sleep(1).then(() => assert.equal(waiting, 0));
    for (off of [...endpoints, ...endpoints, ...endpoints]) {
      wasted = 0;
      for (let i = 0; i < 3; i++) {
        const [outcome, ms] = await measure(clock, call(client).then(checkIdle));
        assert.ok(outcome === 'ok' && ms < 300 && wasted <= 1, `${outcome} after ${ms} ms, ${wasted} wasted`);
      }
    }
  });
}

test('a slow cluster gets few copies, and a slow link none after the first call', async (t) => {
  const clock = new VirtualClock(t);
  const fetch = t.mock.method(globalThis, 'fetch', (_, { signal }) => sleep(1000, signal).then(() => response()));
  const client = new Client({ endpoints });
  await measure(clock, Promise.all(Array.from({ length: 100 }, () => calls.get(client))));
  const first = fetch.mock.callCount();
  assert.ok(first < 125, `${first} attempts`);
  await measure(clock, calls.apply(client));
  assert.equal(fetch.mock.callCount(), first + 1);
});

test('slow requests stay at their endpoint in an overload', async (t) => {
  const clock = new VirtualClock(t);
  const urls = [];
  replace(t, globalThis, 'fetch', async (url, { signal }) => {
    if (urls.push(url) === 1) return response(429);
    await sleep(1000, signal);
    return response();
  });
  const client = new Client({ endpoints });
  await measure(clock, Promise.all([0, 300, 600].map((at) => sleep(at).then(() => calls.get(client)))));
  assert.deepEqual(urls.slice(2), [urls[1], urls[1]]);
});

test('concurrent writes do not all rely on one connection', async (t) => {
  const clock = new VirtualClock(t);
  const urls = [];
  let off;
  replace(t, globalThis, 'fetch', async (url, { signal }) => {
    urls.push(new URL(url));
    await sleep(url.startsWith(off) ? 60000 : 1, signal);
    signal.throwIfAborted();
    return response();
  });
  const client = new Client({ endpoints, token: async () => 'token' });
  const failuresOfBurst = async (ms) => {
    const results = Promise.allSettled(Array.from({ length: 20 }, () => client.put('ks', 'k', '')));
    await clock.advance(ms);
    return (await results).filter(({ reason }) => reason).map(({ reason }) => reason.code);
  };
  await Promise.all([calls.get(client), clock.advance(100)]);
  off = urls[0].origin;
  assert.deepEqual(await failuresOfBurst(20000), ['undecided']);

  await failuresOfBurst(100);
  urls.length = 0;
  assert.deepEqual(await failuresOfBurst(100), []);
  assert.equal(urls.length, 20, 'writes that have connections need no probes');
});

test('a slow request to one address gets no copy and no probe', async (t) => {
  const clock = new VirtualClock(t);
  const fetch = t.mock.method(globalThis, 'fetch', (_, { signal }) => sleep(2000, signal).then(() => response()));
  for (const call of Object.values(calls)) await measure(clock, call(new Client({ endpoints: [endpoints[0]] })));
  assert.equal(fetch.mock.callCount(), Object.keys(calls).length);
});

test('a condition without a vote gets no copy', async (t) => {
  const clock = new VirtualClock(t);
  let writes = 0;
  replace(t, globalThis, 'fetch', async (_, { method, signal }) => {
    if (method === 'PUT') await sleep(1000 * writes++, signal);
    return response(200, { 'x-dynamo-inexact': 'condition' });
  });
  const client = new Client({ endpoints });
  await measure(clock, calls.create(client));
  await measure(clock, calls.create(client));
  assert.equal(writes, 2);
});

test('a slow refusal stays final while the other machines are off', async (t) => {
  const clock = new VirtualClock(t);
  let working;
  replace(t, globalThis, 'fetch', async (url, { signal }) => {
    working ??= url;
    await sleep(url === working ? 1000 : 60000, signal);
    return response(422);
  });
  assert.deepEqual(await measure(clock, calls.apply(new Client({ endpoints }))), ['422', 1000]);
});
