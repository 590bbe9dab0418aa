// The program of BenchmarkTypeScriptRequest. It prints the microseconds of CPU time for a request of each kind.
// Usage: node fetch.mjs ENDPOINT...
import assert from 'node:assert/strict';
import { Client } from '../../../../client/js/dist/index.js';

const CALLERS = 16;
const PAIRS_PER_CALLER = 20;
const WARM_UP_ROUNDS = 6;
const ROUNDS = 15;

const endpoints = process.argv.slice(2);
const client = new Client({ endpoints, timeoutMs: 60000 });
const value = 'x'.repeat(1000);

/** @param {string} key */
async function withClient(key) {
  await client.put('plain', key, value);
  assert.equal((await client.get('plain', key)).text(), value);
}

/** @param {string} key */
async function withFetch(key) {
  const url = `${endpoints[0]}/v1/kv/plain/${key}`;
  await (await fetch(url, { method: 'PUT', body: value })).text();
  assert.equal(await (await fetch(url)).text(), value);
}

/**
 * @param {(key: string) => Promise<void>} putAndGet
 * @returns {Promise<number>}
 */
async function cpuPerRequest(putAndGet) {
  const before = process.cpuUsage();
  const callers = Array.from({ length: CALLERS }, async (_, caller) => {
    for (let i = 0; i < PAIRS_PER_CALLER; i++) await putAndGet(`key${caller}`);
  });
  await Promise.all(callers);
  const { user, system } = process.cpuUsage(before);
  return (user + system) / (2 * CALLERS * PAIRS_PER_CALLER);
}

const ways = [withClient, withFetch].map((putAndGet) => ({ putAndGet, times: /** @type {number[]} */ ([]) }));
for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
  for (const { putAndGet, times } of ways) times.push(await cpuPerRequest(putAndGet));
}
console.log(...ways.map(({ times }) => times.slice(WARM_UP_ROUNDS).sort((a, b) => a - b)[ROUNDS >> 1]));
