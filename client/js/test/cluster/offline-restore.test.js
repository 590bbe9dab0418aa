// Devices on the node of TestOfflineRestore in tests/clients. It has storage format 7 until its first restart.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Client, signToken } from 'dynamo-client';
import { OfflineCollection } from 'dynamo-client/offline';

const { DYNAMO_ENDPOINT, DYNAMO_CONTROL, DYNAMO_TOKEN, DYNAMO_BIN, SIGNING_KEY, BACKUPS } = process.env;
/** A change that follows a backup by this long is known to be missing from it. */
const MARGIN_MS = 8000;
const OPTIONS = { timeout: 600000 };

const office = new Client({ endpoints: [DYNAMO_ENDPOINT], token: DYNAMO_TOKEN, timeoutMs: 60000 });
const realFetch = fetch;
const devices = new Map();
const noRoute = () => Promise.reject(new TypeError('Failed to fetch'));
const isWrite = ({ method, body }) => method !== 'GET' && !Buffer.from(body ?? '').includes('{"op":"get"');

globalThis.fetch = async (url, init) => {
  const [path, name] = /\/device-([^/]+)/.exec(url) ?? [];
  const device = devices.get(name);
  if (!device) return realFetch(url, init);
  if (!device.isOnline) return noRoute();
  const response = await realFetch(url.replace(path, ''), init);
  if (!isWrite(init) || !device.onLostResponse) return response;
  device.isOnline = false;
  device.onLostResponse();
  device.onLostResponse = undefined;
  return noRoute();
};

async function control(path) {
  const response = await realFetch(`${DYNAMO_CONTROL}/${path}`, { method: 'POST' });
  assert.ok(response.ok, await response.text());
}

async function dynamo(...args) {
  return (await promisify(execFile)(DYNAMO_BIN, args)).stderr;
}

async function openDevice(t, name, prefix) {
  const device = { isOnline: true, user: 'ann' };
  devices.set(name, device);
  const texts = new Map();
  const storage = {
    getItem: (name) => texts.get(name),
    setItem: (name, text) => texts.set(name, text),
    getAllKeys: () => [...texts.keys()],
  };
  const grants = [{ keyspace: 'shop', prefix: '', role: 'write' }];
  const token = () => signToken(SIGNING_KEY, { issuer: 'app', subject: device.user, ttlSeconds: 3600, grants });
  const endpoints = [`${DYNAMO_ENDPOINT}/device-${name}`];
  const client = new Client({ endpoints, token, tokenMaxAgeMs: 0, timeoutMs: 60000 });
  const docs = await OfflineCollection.open(client, 'shop', prefix, { storage });
  t.after(() => docs.close());
  const sync = async () => {
    device.isOnline = true;
    await docs.whenSynced();
  };
  await sync();
  const edit = async (key, change) => {
    await (change ? docs.edit(prefix + key, change) : docs.delete(prefix + key));
    if (device.isOnline && !device.onLostResponse) await docs.whenSynced();
  };
  const add = (key, n) => edit(key, (value) => ({ ...value, n: (value?.n ?? 0) + n }));
  const addWithoutResponse = (key, n) =>
    new Promise((resolve, reject) => {
      device.onLostResponse = resolve;
      add(key, n).catch(reject);
    });
  const refused = () =>
    docs.refused.map(({ key, base, value, error }) => [key.slice(prefix.length), base?.n, value?.n, error.code]).sort();
  return Object.assign(device, { docs, sync, edit, add, addWithoutResponse, refused });
}

async function stored(prefix) {
  const numbers = {};
  for await (const { key, value } of office.scan('shop', { prefix, values: true }))
    numbers[key.slice(prefix.length)] = value.json().n;
  return numbers;
}

const put = (key, value) =>
  office.put('shop', key, JSON.stringify(value), { contentType: 'application/json', replace: true });

await office.putKeyspace('shop', { strict: true });
await office.uploadResolver('shop', { rules: 'n: sum\nstatus: latest' });

test('a lost response counts once across the activation of format 8, and a change of user', OPTIONS, async (t) => {
  const [same, other] = [await openDevice(t, 'same', 'user/'), await openDevice(t, 'other', 'user/')];
  await same.add('a', 100);
  await other.add('b', 100);
  await same.addWithoutResponse('a', 1);
  await other.addWithoutResponse('b', 1);
  await control('restart');
  other.user = 'bob';
  await Promise.all([same.sync(), other.sync()]);
  assert.deepEqual([same.refused(), other.refused()], [[], [['b', 100, 101, 'retry_too_late']]]);

  await same.addWithoutResponse('a', 10);
  same.user = 'bob';
  await same.sync();
  assert.deepEqual([await stored('user/'), same.refused()], [{ a: 111, b: 101 }, []]);
});

test('devices send again what a lost cluster had, also after a second restore', OPTIONS, async (t) => {
  const location = `${BACKUPS}/lost`;
  const [creator, editor] = [await openDevice(t, 'creator', 'lost/'), await openDevice(t, 'editor', 'lost/')];
  for (const key of ['tea', 'old', 'gone', 'order']) await creator.add(key, 100);
  await creator.edit('gone');
  await dynamo('backup', location);
  await creator.add('tea', 1);
  await creator.add('early', 1);
  await creator.add('early', 1);
  await sleep(MARGIN_MS);
  await creator.add('tea', 10);
  await creator.add('shared', 5);
  await creator.edit('order', (order) => ({ ...order, status: 'wrong' }));
  await creator.edit('old');
  await put('lost/by-office', { n: 7 });
  await editor.sync();
  await editor.add('shared', 2);
  await editor.add('by-office', 1);
  await creator.addWithoutResponse('tea', 1000);
  await creator.add('tea', -10);
  editor.isOnline = false;
  await editor.add('shared', 20);

  const want = { tea: 1101, order: 100, early: 2, shared: 27 };
  const byOffice = ['by-office', 7, 8, 'restored'];
  await control('lose');
  assert.match(await dynamo('restore', location), /offline devices will send their edits since the backup again/);
  await put('lost/order', { n: 100, status: 'corrected' });
  creator.user = 'bob';
  await editor.sync();
  assert.deepEqual(editor.refused(), [byOffice, ['shared', 5, 27, 'restored']]);
  for (const device of [creator, editor]) await device.sync();
  assert.deepEqual([await stored('lost/'), creator.refused(), editor.refused()], [want, [], [byOffice]]);
  assert.equal(editor.docs.values.get('lost/order').status, 'corrected');

  creator.isOnline = editor.isOnline = false;
  await control('lose');
  await dynamo('restore', location);
  for (const device of [creator, editor]) await device.sync();
  assert.deepEqual([await stored('lost/'), creator.refused(), editor.refused()], [want, [], [byOffice]]);
});

test('a rollback stays, and the edits that build on a lost one are refused', OPTIONS, async (t) => {
  const location = `${BACKUPS}/back`;
  const till = await openDevice(t, 'till', 'back/');
  for (const key of ['changed', 'builds', 'untouched']) await till.add(key, 1);
  await dynamo('backup', location);
  for (const key of ['changed', 'builds', 'new']) await till.add(key, 5);
  till.isOnline = false;
  await till.add('builds', -5);
  await till.add('untouched', 1);
  await office.deleteKeyspace('shop');
  assert.match(await dynamo('restore', location, '--keyspace', 'shop'), /will not send/);
  await till.sync();
  assert.deepEqual(await stored('back/'), { changed: 1, builds: 1, untouched: 2 });
  assert.deepEqual(till.refused(), [['builds', 6, 1, 'restored']]);
});
