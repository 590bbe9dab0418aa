// The retry policy and the timeouts, on virtual time.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { Backoff, parseRetryAfter } from '../dist/retry.js';

const endpoints = [1, 2, 3].map((port) => `http://127.0.0.1:${port}`);
const TICK_MS = 50;

/** Runs a call on virtual time, which starts at 0. */
async function onVirtualTime(t, call) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] });
  t.mock.method(performance, 'now', () => Date.now());
  let ended = false;
  const result = call().finally(() => {
    ended = true;
  });
  result.catch(() => {}); // it is returned below
  while (!ended) {
    await new Promise(setImmediate);
    t.mock.timers.tick(TICK_MS);
  }
  return result;
}

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const success = (body = null) => new Response(body, { headers: { 'x-dynamo-node': 'n1' } });

function refusal(code, status = 503, retryAfter = '1') {
  const headers = { 'content-type': 'application/problem+json', 'retry-after': retryAfter };
  return new Response(JSON.stringify({ code, detail: '' }), { status, headers });
}

/** Replaces fetch, and returns the times of its calls. */
function serve(t, respond) {
  const times = [];
  t.mock.method(globalThis, 'fetch', async (url, init) => {
    times.push(Date.now());
    return respond(url, init);
  });
  return times;
}

/** Runs concurrent operations on a new client, and returns how many have failed. */
async function countFailures(t, count, urls = endpoints) {
  const results = await onVirtualTime(t, () => {
    const client = new Client({ endpoints: urls });
    return Promise.allSettled(Array.from({ length: count }, () => client.apply('ks', 'k', {})));
  });
  return results.filter(({ status }) => status === 'rejected').length;
}

test('a call waits for Retry-After, and longer with each overload', async (t) => {
  const times = serve(t, () => refusal('overloaded'));
  assert.equal(await countFailures(t, 1), 1);
  assert.ok(times.length >= 9 && times.length <= 15, `attempts at ${times}`);
  assert.ok(times[3] >= 1000 && times[6] - times[5] >= 2000, `attempts at ${times}`);
});

test('a call ends if Retry-After is beyond its retry timeout', async (t) => {
  const times = serve(t, () => refusal('not_ready', 503, '30'));
  assert.equal(await countFailures(t, 1), 1);
  assert.equal(times.length, endpoints.length);
});

test('the budget limits the retries in an overload', async (t) => {
  const times = serve(t, () => refusal('overloaded'));
  assert.equal(await countFailures(t, 500), 500);
  assert.ok(times.length < 800, `${times.length} attempts`);
});

test('the budget limits the retries after a slow quorum_unmet', async (t) => {
  const times = serve(t, () => pause(2000).then(() => refusal('quorum_unmet')));
  assert.equal(await countFailures(t, 500), 500);
  assert.ok(times.length < 800, `${times.length} attempts`);
});

test('a prompt quorum_unmet takes nothing from the budget', async (t) => {
  serve(t, () => (Date.now() < 8000 ? refusal('quorum_unmet') : success()));
  assert.equal(await countFailures(t, 200, endpoints.slice(0, 1)), 0);
});

test('the 429 of a proxy counts as an overload', async (t) => {
  const times = serve(t, () => new Response('slow down', { status: 429, headers: { 'retry-after': '2' } }));
  const update = () => new Client({ endpoints: endpoints.slice(0, 1) }).update('ks', 'k', () => 'v');
  await assert.rejects(onVirtualTime(t, update), { status: 429, maybeStored: false, retryAfterMs: 2000 });
  assert.ok(times.length >= 3 && times.length <= 4 && times[1] >= 2000, `attempts at ${times}`);
});

const nodeFailures = {
  silent: (signal) => new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
  isolated() {
    const response = refusal('quorum_unmet');
    response.headers.set('connection', 'close');
    return response;
  },
};
for (const [name, fail] of Object.entries(nodeFailures)) {
  test(`a call ends within 6 s if seven connections in a row reach a node that is ${name}`, async (t) => {
    let writes = 0;
    const times = serve(t, (_, { method, signal }) => {
      if (method === 'POST') writes++;
      return times.length <= 7 ? fail(signal) : success();
    });
    assert.equal(await countFailures(t, 1, endpoints.slice(0, 1)), 0);
    assert.equal(writes, 2);
    assert.ok(times.at(-1) < 6000, `attempts at ${times}`);
  });
}

test('a call ends within 6 s if other requests take its probed connections', async (t) => {
  let writes = 0;
  const times = serve(t, (_, { method, signal }) =>
    method === 'POST' && ++writes <= 3 ? nodeFailures.silent(signal) : success(),
  );
  assert.equal(await countFailures(t, 1, endpoints.slice(0, 1)), 0);
  assert.ok(times.at(-1) < 6000, `attempts at ${times}`);
});

test('a batch of operations is repeated within 6 s, also on connections that are silent again', async (t) => {
  const declared = [];
  const times = serve(t, (url, { method, signal }) => {
    if (method !== 'POST') return success();
    declared.push(url.includes('require_receipts'));
    return declared.length <= 2 ? nodeFailures.silent(signal) : success('{"status":204}');
  });
  const items = [{ op: 'apply', key: 'k', operation: {} }];
  await onVirtualTime(t, () => new Client({ endpoints: endpoints.slice(0, 1) }).batch('ks', items));
  assert.deepEqual(declared, [false, true, true]);
  assert.ok(times.at(-1) < 6000, `attempts at ${times}`);
});

const plainWrites = {
  put: (client) => client.put('ks', 'k', 'v'),
  delete: (client) => client.delete('ks', 'k'),
};
for (const [name, write] of Object.entries(plainWrites)) {
  test(`a plain ${name} ends within 6 s of silence`, async (t) => {
    const times = serve(t, (_, { signal }) => nodeFailures.silent(signal));
    const call = () => write(new Client({ endpoints: endpoints.slice(0, 1) }));
    await assert.rejects(onVirtualTime(t, call), { maybeStored: true });
    assert.equal(times.length, 1);
    assert.ok(Date.now() < 6000);
  });
}

for (const item of [
  { op: 'put', key: 'k', value: 'v' },
  { op: 'apply', key: 'k', operation: {} },
]) {
  test(`a batch with one ${item.op} may take 30 s`, async (t) => {
    const times = serve(t, (_, { method, signal }) => {
      if (method !== 'POST') return success();
      return Promise.race([nodeFailures.silent(signal), pause(30000).then(() => success('{"status":204}'))]);
    });
    const call = () => new Client({ endpoints: endpoints.slice(0, 1) }).batch('ks', [item]);
    await assert.doesNotReject(onVirtualTime(t, call));
    assert.equal(times.length > 1, item.op === 'apply');
  });
}

test('the only node may be slow, also for probes', async (t) => {
  serve(t, (_, { signal }) => Promise.race([nodeFailures.silent(signal), pause(4500).then(() => success())]));
  assert.equal(await countFailures(t, 1, endpoints.slice(0, 1)), 0);
});

test('the age of a retry includes the time in which the device slept', async (t) => {
  let now = 1e12;
  t.mock.method(Date, 'now', () => now);
  const ages = [];
  serve(t, (_, { headers }) => {
    ages.push(headers.get('x-dynamo-retry-age'));
    now += 3600900;
    throw new TypeError('fetch failed');
  });
  const client = new Client({ endpoints: endpoints.slice(0, 1), retryTimeoutMs: 0 });
  let error = await client.apply('ks', 'k', {}).catch((e) => e);
  for (let i = 0; i < 2; i++) error = await error.retry().catch((e) => e);
  await assert.rejects(client.apply('ks', 'k', {}, { firstAttempt: 'Friday' }), TypeError);
  assert.deepEqual(ages, [null, '3600', '7201']);
});

test('successes refill the budget, so a backlog drains after an overload', async (t) => {
  serve(t, () => (Date.now() < 2000 ? refusal('overloaded') : success()));
  assert.equal(await countFailures(t, 200), 0);
});

test('many calls outlast a restart of the only endpoint', async (t) => {
  serve(t, () => {
    if (Date.now() < 3000) throw new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } });
    return Date.now() < 6000 ? refusal('not_ready') : success();
  });
  assert.equal(await countFailures(t, 200, endpoints.slice(0, 1)), 0);
});

test('the pauses of a loop grow up to a limit, until they are reset', () => {
  const backoff = new Backoff();
  const pauses = Array.from({ length: 20 }, () => backoff.nextMs());
  assert.ok(pauses[0] <= 1000 && pauses[19] >= 7500 && pauses[19] <= 15000, `${pauses}`);
  backoff.reset();
  assert.ok(backoff.nextMs() <= 1000);
});

test('Retry-After has seconds or a date', (t) => {
  t.mock.method(Date, 'now', () => 0);
  const headers = ['2', 'Thu, 01 Jan 1970 00:00:03 GMT', '9'.repeat(400), 'soon', null];
  assert.deepEqual(headers.map(parseRetryAfter), [2000, 3000, 60000, 0, 0]);
});

test('a slow transfer outlasts the timeout', async (t) => {
  const times = serve(t, async (url, { signal }) => {
    if (url.endsWith('/readyz')) return success();
    await pause(20000);
    let chunks = 10;
    const pull = async (stream) => {
      await pause(3000);
      signal.throwIfAborted();
      if (chunks-- > 0) stream.enqueue(Buffer.from('x'));
      else stream.close();
    };
    return success(new ReadableStream({ pull }));
  });
  const put = () => new Client({ endpoints }).put('ks', 'k', new Uint8Array(300000), { returnValue: true });
  assert.equal((await onVirtualTime(t, put)).value.text(), 'x'.repeat(10));
  assert.equal(times.length, 2); // the probe and the write
});
