// The program of BenchmarkSharedTurns. It prints the updates a second with shared turns, and with a turn for each.
// Usage: node turns.mjs ENDPOINT...
import assert from 'node:assert/strict';
import { Client } from '../../../../client/js/dist/index.js';

const CALLERS = 32;
const UPDATES_PER_CALLER = 4;
const ROUNDS = 3;

const client = new Client({ endpoints: process.argv.slice(2) });
const key = crypto.randomUUID();
const update = () => client.update('plain', key, (current) => `${current.found ? Number(current.text()) + 1 : 1}`);

let latest = update();
await latest;

/** @returns {Promise<unknown>} */
function updateAlone() {
  latest = latest.then(update);
  return latest;
}

/**
 * @param {() => Promise<unknown>} call
 * @returns {Promise<number>}
 */
async function secondsOf(call) {
  const started = performance.now();
  const callers = Array.from({ length: CALLERS }, async () => {
    for (let i = 0; i < UPDATES_PER_CALLER; i++) await call();
  });
  await Promise.all(callers);
  return (performance.now() - started) / 1000;
}

let [sharedSeconds, aloneSeconds] = [0, 0];
for (let round = 0; round < ROUNDS; round++) {
  sharedSeconds += await secondsOf(update);
  aloneSeconds += await secondsOf(updateAlone);
}
const updates = ROUNDS * CALLERS * UPDATES_PER_CALLER;
assert.equal((await client.get('plain', key)).json(), 1 + 2 * updates);
console.log(updates / sharedSeconds, updates / aloneSeconds);
