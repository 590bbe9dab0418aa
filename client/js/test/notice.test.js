// The option onNotice, on virtual time. The table is shared with the other clients.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { sleep } from '../dist/sleep.js';
import { replace, VirtualClock } from './simulation/clock.js';

const calls = {
  get: (client, key = 'k/é') => client.get('ks', key),
  put: (client) => client.put('ks', 'k/é', ''),
  batch: (client) => client.batch('ks', [{ op: 'apply', key: 'k/é', operation: {} }]),
  split: (client) => client.batch('ks', Array(2).fill({ op: 'get', key: 'k' })),
  watch: async (client) => {
    for await (const { type } of client.watch('ks')) if (type === 'change') return;
  },
};

async function answer(step, url, signal) {
  const headers = { 'x-dynamo-node': 'n', ...(step === 'slow' && { 'x-dynamo-slow': 'true' }) };
  const stream = (text) => new Response(text, { headers: { ...headers, 'content-type': 'text/event-stream' } });
  if (step === 'silent') await sleep(60000, signal);
  if (step === 'lost') throw new TypeError('fetch failed');
  if (step === 'ended') return stream('event: ready\nid: c\ndata: {}\n\n');
  if (step === 'item') return new Response('{"status":503,"code":"not_ready"}', { headers });
  if (Number(step)) {
    const code = { 401: 'unauthorized', 413: 'too_large', 503: 'not_ready' }[step];
    const problem = { status: Number(step), headers: { ...headers, 'content-type': 'application/problem+json' } };
    return new Response(JSON.stringify({ code, detail: '' }), problem);
  }
  if (url.includes('/watch/')) return stream('event: change\nid: c\ndata: {"key":"k"}\n\n');
  return new Response('{"status":200}', { headers });
}

/** Runs a call on a client that begins at its first endpoint, and returns whether it has succeeded. */
async function run(t, call, endpoints, steps, onNotice) {
  const clock = new VirtualClock(t);
  const unused = [...steps];
  replace(t, Math, 'random', () => 0);
  replace(t, globalThis, 'fetch', (url, { signal }) =>
    answer(url.includes('/readyz') ? 'ok' : unused.shift(), url, signal),
  );
  const client = new Client({ endpoints: [...endpoints].map((name) => `http://${name}`), token: () => 't', onNotice });
  const [outcome] = await Promise.all([Promise.allSettled([call(client)]), clock.advance(20000)]);
  assert.deepEqual(unused, []);
  return outcome[0].status === 'fulfilled';
}

function format({ kind, keyspace, key, endpoint, nextEndpoint, cause }) {
  const fields = [kind, keyspace, key, endpoint, nextEndpoint, cause && `${cause.status || cause.code}`];
  return fields.filter(Boolean).join(' ').replaceAll('http://', '');
}

const lines = readFileSync(new URL('../../testdata/notices.txt', import.meta.url), 'utf8').split('\n');
for (const line of lines.filter((each) => /^\w/.test(each))) {
  const [scenario, ...want] = line.split(/ +\| /);
  const [call, endpoints, ...steps] = scenario.split(/ +/);
  const succeeds = ['ok', 'slow'].includes(steps.at(-1));
  const fail = () => {
    throw new Error('the logger has failed');
  };
  for (const [name, after] of Object.entries({ returns() {}, throws: fail, rejects: async () => fail() })) {
    test(`a callback that ${name}: ${scenario}`, async (t) => {
      const notices = [];
      const onNotice = (notice) => after(notices.push(format(notice)));
      assert.equal(await run(t, calls[call], endpoints, steps, onNotice), succeeds);
      assert.deepEqual(notices, want);
    });
  }
}

test('a notice has a key that is not UTF-8 as bytes', async (t) => {
  const key = Uint8Array.of(0xff, 0x25);
  const keys = [];
  const call = (client) => calls.get(client, key);
  await run(t, call, 'a', ['503', 'ok'], (notice) => keys.push(notice.key));
  assert.deepEqual(keys, [key]);
});
