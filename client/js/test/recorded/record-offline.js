// Usage: node record-offline.js DIST > offline-RELEASE.json
//
// Prints what the client in the directory DIST stores for an offline document with every kind of edit. The key's
// number `n` starts at 10. A change to 99 is refused, the response to a change to 11 is lost, and two more edits wait.
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';

const load = (file) => import(pathToFileURL(resolve(process.argv[2], file)));
const { Client } = await load('index.js');
const { OfflineDocument } = await load('offline.js');

const respond = (status, body, headers) =>
  new Response(JSON.stringify(body), { status, headers: { 'x-dynamo-node': 'n1', ...headers } });
const changes = [];
globalThis.fetch = async (url, { method, headers, body }) => {
  if (url.includes('/v1/watch/')) throw new TypeError('Failed to fetch');
  if (method === 'GET') return respond(200, { n: 10, title: 'Zoë’s list' }, { etag: '"1"' });
  changes.push({ idempotencyKey: headers.get('idempotency-key'), body: Buffer.from(body).toString() });
  if (changes.length > 1) throw new TypeError('Failed to fetch');
  return respond(
    422,
    { code: 'operation_refused', detail: 'too many' },
    { 'content-type': 'application/problem+json' },
  );
};

const texts = new Map();
const storage = { getItem: (name) => texts.get(name), setItem: (name, text) => texts.set(name, text) };
const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
const document = await OfflineDocument.open(client, 'lists', 'k', { empty: { n: 0 }, user: 'ann', storage });
const set = (n) => document.edit((value) => ({ ...value, n }));
const until = async (isMet) => {
  while (!isMet()) await sleep(10);
};

await document.whenSynced();
await set(99);
await until(() => document.refused.length > 0);
await set(11);
await until(() => changes.length > 1);
await set(13);
await set(16);
await document.close();
console.log(JSON.stringify({ time: Date.now(), texts: Object.fromEntries(texts), lost: changes[1] }, null, 2));
