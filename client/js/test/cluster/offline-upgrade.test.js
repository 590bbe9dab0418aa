// Devices edit, create and delete documents while TestOfflineUpgrade in tests/upgrade upgrades one node after another.
// Each step goes through every node, and uses enough keys to have first primaries of both releases.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from 'dynamo-client';
import { OfflineCollection, OfflineDocument } from 'dynamo-client/offline';
import { replace } from '../simulation/clock.js';

const KEYSPACE = 'stock';
const KEYS_OF_EACH_KIND = 6;
const ALL = { r: 'all', w: 'all', sloppy: false };

const endpoints = process.env.DYNAMO_ENDPOINTS.split(',');
const office = new Client({ endpoints, timeoutMs: 60000, retryTimeoutMs: 120000 });
const realFetch = fetch;
const noRoute = () => Promise.reject(new TypeError('Failed to fetch'));
const increment = (value) => value.count++;
const isWrite = ({ method, body }) => method !== 'GET' && !Buffer.from(body ?? '').includes('{"op":"get"');

function memory() {
  const texts = new Map();
  return {
    getItem: (name) => texts.get(name),
    setItem: (name, text) => texts.set(name, text),
    getAllKeys: () => [...texts.keys()],
  };
}

function create(keys) {
  const value = JSON.stringify({ title: 'order', count: 0 });
  return office.batch(
    KEYSPACE,
    keys.map((key) => ({ op: 'put', key, value, contentType: 'application/json' })),
    ALL,
  );
}

async function storedValues(prefix) {
  const values = new Map();
  for await (const { key, value } of office.scan(KEYSPACE, { prefix, values: true, ...ALL }))
    values.set(key, value.json());
  return values;
}

/** Edits a collection and single documents offline, and sends all that through one node, which loses a response. */
async function editThrough(t, endpoint, name) {
  const network = { isUp: true, losesResponse: false };
  replace(t, globalThis, 'fetch', async (url, init) => {
    if (!url.includes('/device/')) return realFetch(url, init);
    if (!network.isUp) return noRoute();
    const response = await realFetch(url.replace('/device/', '/'), init);
    if (!isWrite(init) || !response.ok || !network.losesResponse) return response;
    network.losesResponse = false;
    return noRoute();
  });
  const keys = (kind) => Array.from({ length: KEYS_OF_EACH_KIND }, (_, i) => `${name}/${kind}${i}`);
  const [edited, created, deleted, gone] = ['edited', 'created', 'deleted', 'gone'].map((kind) => keys(`many/${kind}`));
  const [single, singleGone] = [keys('single'), keys('single-gone')];
  await create([...edited, ...deleted, ...gone, ...single, ...singleGone]);
  const client = new Client({ endpoints: [`${endpoint}/device`], timeoutMs: 60000 });
  const storage = memory();
  const open = async () => {
    const documents = [...single, ...singleGone].map((key) => OfflineDocument.open(client, KEYSPACE, key, { storage }));
    const all = await Promise.all([
      OfflineCollection.open(client, KEYSPACE, `${name}/many/`, { storage }),
      ...documents,
    ]);
    t.after(() => Promise.all(all.map((offline) => offline.close())));
    await Promise.all(all.map((offline) => offline.whenSynced()));
    return all;
  };

  const [orders, ...documents] = await open();
  network.isUp = false;
  for (const key of [...edited, ...gone]) await orders.edit(key, increment);
  for (const key of created) await orders.edit(key, () => ({ title: 'order', count: 1 }));
  for (const key of deleted) await orders.delete(key);
  for (const document of documents) await document.edit(increment);
  await Promise.all([orders, ...documents].map((offline) => offline.close()));
  await Promise.all([...gone, ...singleGone].map((key) => office.delete(KEYSPACE, key, ALL)));

  Object.assign(network, { isUp: true, losesResponse: true });
  const all = await open();
  const counted = (keys) => new Map(keys.map((key) => [key, { title: 'order', count: 1 }]));
  assert.deepEqual(await storedValues(`${name}/`), counted([...edited, ...created, ...single]));
  assert.deepEqual(all[0].values, counted([...edited, ...created]));
  const refused = all.flatMap((offline) => offline.refused).map(({ key, error }) => [key, error.code]);
  assert.deepEqual(new Map(refused), new Map([...gone, ...singleGone].map((key) => [key, 'precondition_failed'])));
}

test('offline edits count once, and only those of deleted documents are refused', { timeout: 900000 }, async (t) => {
  // This device stays open, and goes on editing through the restarts.
  const keys = ['busy/many/a', 'busy/many/b', 'busy/single'];
  await create(keys);
  const client = new Client({ endpoints });
  const orders = await OfflineCollection.open(client, KEYSPACE, 'busy/many/', { storage: memory() });
  const document = await OfflineDocument.open(client, KEYSPACE, keys[2], { storage: memory() });
  t.after(() => Promise.all([orders.close(), document.close()]));
  const whenSynced = () => Promise.all([orders.whenSynced(), document.whenSynced()]);
  await whenSynced();
  let count = 0;

  for (let upgraded = 0; upgraded <= endpoints.length; upgraded++) {
    for (const [i, endpoint] of endpoints.entries()) {
      await t.test(`${upgraded} nodes are upgraded, through n${i + 1}`, (t) =>
        editThrough(t, endpoint, `${upgraded}-${i}`),
      );
    }
    if (upgraded === endpoints.length) break;
    const restart = realFetch(`${process.env.DYNAMO_CONTROL}/n${upgraded + 1}`, { method: 'POST' });
    do {
      await Promise.all([orders.edit(keys[0], increment), orders.edit(keys[1], increment), document.edit(increment)]);
      count++;
    } while (!(await Promise.race([restart, sleep(100)])));
    await whenSynced();
    assert.deepEqual(await storedValues('busy/'), new Map(keys.map((key) => [key, { title: 'order', count }])));
    assert.deepEqual([orders.refused, document.refused], [[], []]);
  }
});
