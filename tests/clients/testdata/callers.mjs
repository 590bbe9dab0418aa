// Usage: node callers.mjs PREFIX ENDPOINT...
//
// 64 callers add to their counters through one client, and put plain values, until the standard input ends. The program
// fails if a call has failed, or an addition has not counted once. Only a plain put may be undecided.
import assert from 'node:assert/strict';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { Client } from '../../../client/js/dist/index.js';

const [prefix, ...endpoints] = process.argv.slice(2);
const keyspace = 'js-exact';
const client = new Client({ endpoints, token: process.env.DYNAMO_TOKEN, retryTimeoutMs: 60000 });
let isStopped = false;
process.stdin.resume().on('end', () => {
  isStopped = true;
});

/** Returns false if the put is undecided. It may then still replace a later value of its key. */
async function putAndGet(key, value) {
  try {
    await client.put('js-lww', key, value, { sloppy: false });
  } catch (error) {
    if (error.code === 'undecided') return false;
    throw error;
  }
  assert.equal((await client.get('js-lww', key, { sloppy: false })).text(), value);
  return true;
}

/** A process whose turns take too long for the check of a lane never coalesces, so callers pause on a busy machine. */
async function pauseIfLate() {
  const started = performance.now();
  await setImmediate();
  const lateMs = performance.now() - started;
  if (lateMs > 50) await setTimeout(20 * lateMs * Math.random());
}

async function call(key) {
  let [added, undecided] = [0, 0];
  for (; !isStopped; added++) {
    await pauseIfLate();
    if (added % 3 === 2 && !(await putAndGet(`${key}-${undecided}`, `${added}`))) undecided++;
    if (added % 2) await client.apply(keyspace, key, '{"add":{"n":1}}');
    else await client.update(keyspace, key, (value) => JSON.stringify({ n: value.found ? value.json().n + 1 : 1 }));
  }
  assert.deepEqual((await client.get(keyspace, key, { r: 'all' })).json(), { n: added });
}

await Promise.all(Array.from({ length: 64 }, (_, i) => call(`${prefix}${i}`)));
