// Usage: node record-collection.js DIST > collection-RELEASE.json
//
// Prints what the client in the directory DIST stores for a collection with every kind of edit, and what the node has.
// Each number `n` starts at 10. One change is refused, the response to one is lost, and the others are never sent.
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { DocumentNode, failure } from '../simulation/documents.js';

const load = (file) => import(pathToFileURL(resolve(process.argv[2], file)));
const { Client } = await load('index.js');
const { OfflineCollection } = await load('offline.js');

const node = new DocumentNode();
for (const key of ['refused', 'lost', 'forked', 'deleted', 'idle']) node.store(key, { n: 10 });
globalThis.fetch = node.fetch;
const texts = new Map();
const storage = {
  getItem: (name) => texts.get(name),
  setItem: (name, text) => texts.set(name, text),
  getAllKeys: () => [...texts.keys()],
};
const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
const open = () => OfflineCollection.open(client, 'shop', '', { user: 'ann', storage });
const add = (tab, key, n) => tab.edit(key, (value) => ({ n: (value?.n ?? 0) + n }));

const tab = await open();
await tab.whenSynced();
node.onLine = (line, serve) => (line.op === 'get' ? serve() : failure(422, 'operation_refused'));
await add(tab, 'refused', 89);
await tab.whenSynced();
node.onLine = (_line, serve) => serve();
node.onRequest = ([{ op }], serve) => {
  const response = serve();
  node.isReachable = op === 'get';
  return node.isReachable ? response : Promise.reject(new TypeError('Failed to fetch'));
};
await add(tab, 'lost', 1);
while (node.isReachable) await sleep(10);
await add(tab, 'lost', 2);
await add(tab, 'created', 7);
await tab.delete('deleted');
const other = await open();
await Promise.all([add(tab, 'forked', 1), add(other, 'forked', 5)]);
await Promise.all([tab.close(), other.close()]);
const values = Object.fromEntries([...node.entries.keys()].map((key) => [key, node.value(key)]));
const recording = { time: Date.now(), texts: Object.fromEntries(texts), values, receipts: [...node.receipts] };
console.log(JSON.stringify(recording, null, 2));
