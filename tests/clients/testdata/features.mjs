// Runs the jobs of TestFeatureTime in tests/costs, one per line. Usage: features.mjs ENDPOINT
import { readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { Client } from '../../../client/js/dist/index.js';
import { OfflineCollection } from '../../../client/js/dist/offline.js';

const client = new Client({ endpoints: [process.argv[2]], timeoutMs: 120000 });
const json = { contentType: 'application/json' };
const keys = (job) => Array.from({ length: job.Keys }, (_, i) => `${job.Key}${i}`);
const changeDigit = (bytes) => bytes.with(6, 48 + ((bytes[6] + 1) % 10));

async function expectAll(job, elements) {
  let count = 0;
  for await (const { type } of elements) {
    if (type === 'ready') break;
    count++;
  }
  if (count !== job.Keys) throw new Error(`got ${count} of ${job.Keys} keys`);
}

async function editTogether(job, value) {
  const texts = new Map();
  const storage = {
    getItem: (name) => texts.get(name),
    setItem: (name, text) => texts.set(name, text),
    removeItem: (name) => texts.delete(name),
    getAllKeys: () => [...texts.keys()],
  };
  const documents = await OfflineCollection.open(client, 'rules', job.Key, { storage });
  await documents.whenSynced();
  for (const change of [() => JSON.parse(value), (document) => ({ ...document, n: document.n + 1 })]) {
    await OfflineCollection.editTogether(keys(job).map((key) => [documents, key, change]));
    await documents.whenSynced();
  }
  if (documents.refused.length > 0) throw documents.refused[0].error;
  await documents.close();
}

const features = {
  get: (job) => client.get(job.Keyspace, job.Key),
  put: (job, value) => client.put(job.Keyspace, job.Key, value, json),
  async 'put, delete'(job, value) {
    await client.put(job.Keyspace, job.Key, value, json);
    await client.delete(job.Keyspace, job.Key);
  },
  async 'create, compare-and-set'(job, value) {
    const { etag } = await client.create(job.Keyspace, job.Key, value, json);
    await client.compareAndSet(job.Keyspace, job.Key, etag, value, json);
  },
  update: (job) => client.update(job.Keyspace, job.Key, (value) => changeDigit(value.bytes()), json),
  operation: (job) => client.apply(job.Keyspace, job.Key, { add: { n: 1 } }),
  'local operation': (job) => client.apply(job.Keyspace, job.Key, { add: { n: 1 } }, { w: 'local' }),
  'patch of all fields': (job, value) =>
    client.patch(job.Keyspace, job.Key, Buffer.concat([value.subarray(0, 1), value.subarray(value.indexOf(',') + 1)])),
  'batch of puts': (job, value) =>
    client.batch(
      job.Keyspace,
      keys(job).map((key) => ({ op: 'put', key, value, ...json })),
    ),
  'batch of gets': (job) =>
    client.batch(
      job.Keyspace,
      keys(job).map((key) => ({ op: 'get', key })),
    ),
  list: (job) => expectAll(job, client.scan(job.Keyspace)),
  scan: (job) => expectAll(job, client.scan(job.Keyspace, { values: true })),
  'watch from a snapshot': (job) => expectAll(job, client.watch(job.Keyspace, { snapshot: true, values: true })),
  'TypeScript: get by bare fetch': async (job) =>
    (await fetch(`${process.argv[2]}/v1/kv/${job.Keyspace}/${job.Key}`)).arrayBuffer(),
  'TypeScript: editTogether, twice': editTogether,
};

for await (const line of createInterface({ input: process.stdin })) {
  const { Feature, File, Jobs } = JSON.parse(line);
  const value = readFileSync(File);
  for (const job of Jobs) await features[Feature](job, value);
  console.log();
}
