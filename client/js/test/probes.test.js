// Calls that share probes, on virtual time.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { sleep } from '../dist/sleep.js';
import { replace, VirtualClock } from './simulation/clock.js';

const endpoints = [1, 2].map((port) => `http://127.0.0.1:${port}`);
const response = () => new Response(null, { headers: { 'x-dynamo-node': 'n1' } });

/** Returns a client whose first endpoint is off. `probe` answers the probes of the other. */
function connect(t, probe) {
  const probes = [];
  replace(t, Math, 'random', () => 0);
  replace(t, globalThis, 'fetch', async (url, { signal }) => {
    const isProbe = url.includes('/readyz');
    if (isProbe) probes.push(url);
    if (url.startsWith(endpoints[0])) return sleep(60000, signal);
    return (isProbe ? probe(signal) : sleep(50)).then(response);
  });
  return { client: new Client({ endpoints }), probes };
}

for (const firstAbortMs of [1, 210]) {
  test(`callers that abort in turn from ${firstAbortMs} ms on do not harm the others`, async (t) => {
    const clock = new VirtualClock(t);
    const { client, probes } = connect(t, (signal) => sleep(50, signal));
    const aborted = Array.from({ length: 50 }, (_, i) => {
      const caller = new AbortController();
      setTimeout(() => caller.abort(), firstAbortMs + i);
      return assert.rejects(client.put('ks', 'k', '', { signal: caller.signal }), { name: 'AbortError' });
    });
    let stored = 0;
    for (let i = 0; i < 50; i++) client.put('ks', 'k', '').then(() => stored++);
    await clock.advance(500);
    await Promise.all(aborted);
    assert.equal(stored, 50);
    assert.ok(probes.length <= 8, `${probes.length} probes`);
  });
}

test('a call takes over a probe that never ends', async (t) => {
  const clock = new VirtualClock(t);
  const results = [new Promise(() => {})];
  const { client } = connect(t, async () => results.pop());
  let stored = 0;
  for (let i = 0; i < 10; i++) client.put('ks', 'k', '').then(() => stored++);
  await clock.advance(1500);
  assert.equal(stored, 9);
});
