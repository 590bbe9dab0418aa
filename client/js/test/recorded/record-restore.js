// Usage: node record-restore.js DIST > restore-RELEASE.json
//
// Prints what the client in the directory DIST stores for a document and a collection that have met a restore, and what
// the node has. Each number `n` starts at 10. Each kind of document exists twice: "one/KIND" is an OfflineDocument, and
// "many/KIND" is in the collection.
//
//   refused   The node has refused a change to 99.
//   missing   The backup lacks the document. Its changes to 11, and after one of another device from 111 to 113, are refused.
//   resent    The backup lacks the change to 11, which has been sent again, and is kept.
//   lost      The response to the change to 11 is lost, and one to 13 waits.
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { DocumentNode, failure } from '../simulation/documents.js';

const load = (file) => import(pathToFileURL(resolve(process.argv[2], file)));
const { Client } = await load('index.js');
const { OfflineCollection, OfflineDocument } = await load('offline.js');

const keysOf = (...kinds) => kinds.flatMap((kind) => [`one/${kind}`, `many/${kind}`]);
const backupTime = Date.now() - 60000;
function nodeFromBackup() {
  const node = new DocumentNode();
  for (const key of keysOf('refused', 'resent', 'lost')) node.store(key, { n: 10 });
  return node;
}

let node = nodeFromBackup();
let note = `era=a&backup=${backupTime}&format=8`;
globalThis.fetch = async (url, init) => {
  const response = await node.fetch(url, init);
  response.headers.set('x-dynamo-backup', `${note}&now=${Date.now()}`);
  return response;
};
const texts = new Map();
const storage = {
  getItem: (name) => texts.get(name),
  setItem: (name, text) => texts.set(name, text),
  getAllKeys: () => [...texts.keys()],
};
const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
const options = { user: 'ann', storage };
const collection = await OfflineCollection.open(client, 'shop', 'many/', options);
const documents = {};
for (const kind of ['refused', 'missing', 'resent', 'lost']) {
  documents[kind] = await OfflineDocument.open(client, 'shop', `one/${kind}`, options);
}
const all = [collection, ...Object.values(documents)];
const sync = () => Promise.all(all.map((offline) => offline.whenSynced()));
function add(kind, n) {
  const change = (value) => ({ n: value.n + n });
  return Promise.all([documents[kind].edit(change), collection.edit(`many/${kind}`, change)]);
}

for (const [before, n] of [
  [10, 1],
  [111, 2],
]) {
  for (const key of keysOf('missing')) node.store(key, { n: before });
  await sync();
  await add('missing', n);
  await sync();
}
await add('resent', 1);
await sync();
node.onLine = (line, serve) => (line.op === 'get' ? serve() : failure(422, 'operation_refused'));
await add('refused', 89);
await sync();

node.isReachable = false;
node = Object.assign(nodeFromBackup(), { oldestCursor: Infinity });
note = `era=b&backup=${backupTime}&format=8&restored=${backupTime}&from=a.${backupTime}`;
await sync();

node.onRequest = ([{ op }], serve) => {
  const response = serve();
  return op === 'get' ? response : Promise.reject(new TypeError('Failed to fetch'));
};
await add('lost', 1);
while (keysOf('lost').some((key) => node.value(key).n === 10)) await sleep(10);
node.isReachable = false;
await add('lost', 2);
await Promise.all(all.map((offline) => offline.close()));
const values = Object.fromEntries([...node.entries.keys()].map((key) => [key, node.value(key)]));
const recording = { time: Date.now(), note, texts: Object.fromEntries(texts), values, receipts: [...node.receipts] };
console.log(JSON.stringify(recording, null, 2));
