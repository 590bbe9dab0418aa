// Usage: node callers.mjs KEYSPACE ENDPOINT...
//
// 64 callers add to their counters through one client, until the standard input ends. The keyspace has the rule
// "n: sum". The program fails if a call has failed, or an addition has not counted once.
import assert from 'node:assert/strict';
import { Client } from '../../../client/js/dist/index.js';

const [keyspace, ...endpoints] = process.argv.slice(2);
const client = new Client({ endpoints, token: process.env.DYNAMO_TOKEN, retryTimeoutMs: 60000 });
let isStopped = false;
process.stdin.resume().on('end', () => {
  isStopped = true;
});

async function call(key) {
  let added = 0;
  for (; !isStopped; added++) {
    if (added % 2) await client.apply(keyspace, key, '{"add":{"n":1}}');
    else await client.update(keyspace, key, (value) => JSON.stringify({ n: value.found ? value.json().n + 1 : 1 }));
  }
  assert.deepEqual((await client.get(keyspace, key, { r: 'all' })).json(), { n: added });
}

await Promise.all(Array.from({ length: 64 }, (_, i) => call(`caller${i}`)));
