// Devices on the node of TestOfflineRestore in tests/clients.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Client, signToken } from 'dynamo-client';
import { OfflineCollection } from 'dynamo-client/offline';
import { randomOf } from '../simulation/random.js';

const { DYNAMO_ENDPOINT, DYNAMO_CONTROL, DYNAMO_TOKEN, DYNAMO_BIN, SIGNING_KEY, BACKUPS } = process.env;
/** A change that follows a backup by this long is known to be missing from it. */
const MARGIN_MS = 8000;
const SEED = Number(process.env.TEST_SEED ?? Math.floor(Math.random() * 2 ** 31));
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

/** A device with the `texts` of another is offline at first. */
async function openDevice(t, name, prefix, texts = new Map()) {
  const device = { isOnline: texts.size === 0, user: 'ann', texts };
  devices.set(name, device);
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
  if (device.isOnline) await sync();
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

async function stored(prefix, part = ({ n }) => n) {
  const parts = {};
  for await (const { key, value } of office.scan('shop', { prefix, values: true }))
    parts[key.slice(prefix.length)] = part(value.json());
  return parts;
}

const put = (key, value) =>
  office.put('shop', key, JSON.stringify(value), { contentType: 'application/json', replace: true });

await office.putKeyspace('shop', { strict: true });
await office.uploadResolver('shop', { rules: 'n: sum\nstatus: latest\nlines: list by id\ntags: set' });

test('a lost response counts once across the activation of a format, and a change of user', OPTIONS, async (t) => {
  const [same, other] = [await openDevice(t, 'same', 'user/'), await openDevice(t, 'other', 'user/')];
  await same.add('a', 100);
  await other.add('b', 100);
  await same.addWithoutResponse('a', 1);
  await other.addWithoutResponse('b', 1);
  await control('restart');
  other.user = 'bob';
  await Promise.all([same.sync(), other.sync()]);
  assert.deepEqual([same.refused(), other.refused()], [[], []]);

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

const whole = (value) => value;
const newOrder = () => ({ n: 0, status: 'a', note: 'a', lines: [], tags: [] });

/** The store's own values before the loss are the oracle. Only a document that has had a delete may have refusals. */
test(`the order in which devices return does not matter, TEST_SEED=${SEED}`, OPTIONS, async (t) => {
  const { below, pick } = randomOf(SEED);
  const [prefix, location, names] = ['any/', `${BACKUPS}/any`, ['a', 'b', 'c']];
  const keys = Array.from({ length: 24 }, (_, i) => `k${i}`);
  const mayBeDeleted = (key) => keys.indexOf(key) % 3 === 0;
  for (const key of keys.slice(0, 12)) await put(prefix + key, newOrder());
  const tills = await Promise.all(names.map((name) => openDevice(t, name, prefix)));
  await dynamo('backup', location);
  await sleep(MARGIN_MS);

  let id = 0;
  const changes = [
    (order) => (order.n += below(9) - 4),
    (order) => (order.status = pick(names)),
    (order) => (order.note = pick(names)),
    (order) => order.lines.push({ id: ++id, note: 'a' }),
    (order) => order.lines.pop(),
    (order) => Object.assign(order.lines[0] ?? {}, { note: pick(names) }),
    (order, tag = pick(names)) => {
      order.tags = order.tags.includes(tag) ? order.tags.filter((t) => t !== tag) : [...order.tags, tag].sort();
    },
  ];
  const change = ({ docs }, key) => {
    if (!docs.values.has(prefix + key)) return docs.edit(prefix + key, newOrder);
    if (mayBeDeleted(key) && !below(5)) return docs.delete(prefix + key);
    return docs.edit(prefix + key, (order) => void pick(changes)(order));
  };
  for (let step = 0; step < 16; step++) {
    // The edits of those who are active together are concurrent. The others' bases have them.
    const active = [...new Set([pick(tills), pick(tills)])];
    for (const till of active) await till.sync();
    for (const till of active) for (const key of keys) await change(till, key);
    await Promise.all(active.map((till) => till.sync()));
    for (const { docs } of active) await docs.dismiss();
  }
  for (const till of tills) await till.sync();
  const before = await stored(prefix, whole);
  for (const { docs } of tills) await docs.close();

  for (const order of ['abc', 'acb', 'bac', 'bca', 'cab', 'cba', 'at once']) {
    await control('lose');
    await dynamo('restore', location);
    const back = await Promise.all(names.map((name, i) => openDevice(t, name, prefix, new Map(tills[i].texts))));
    if (order !== 'at once') for (const name of order) await devices.get(name).sync();
    for (let i = 0; i < back.length; i++) await Promise.all(back.map((till) => till.sync()));
    const after = await stored(prefix, whole);
    const refused = back.flatMap(({ docs }) => docs.refused);
    for (const key of keys) {
      const errors = refused.filter((refusal) => refusal.key === prefix + key).map(({ error }) => error.message);
      if (mayBeDeleted(key) && errors.length > 0) t.diagnostic(`${order}: ${key}: ${errors[0]}`);
      else assert.deepEqual({ key, order, value: after[key], errors }, { key, order, value: before[key], errors: [] });
    }
    for (const { docs } of back) await docs.close();
  }
});

test('a lost edit undoes neither a correction nor an unsent edit that builds on it', OPTIONS, async (t) => {
  const [prefix, location] = ['fix/', `${BACKUPS}/fix`];
  const lines = (note) => ({ lines: [{ id: 1, note }] });
  // The correction is the later change. But an edited entry would survive its removal.
  const cases = {
    latest: { lost: { status: 'z' }, correction: { status: 'b' }, want: { status: 'b' } },
    smaller: { lost: { note: 'b', n: 1 }, correction: { note: 'z' }, want: { note: 'z', n: 1 } },
    greater: { lost: { note: 'z' }, correction: { note: 'b' }, want: { note: 'b' } },
    entry: { lost: lines('z'), correction: lines('b'), want: lines('b') },
    removed: { lost: lines('z'), correction: { lines: [] }, want: { lines: [] }, isRefused: true },
    same: { lost: { note: 'z', n: 1 }, correction: { note: 'z', n: 2 }, want: { note: 'z', n: 3 } },
    other: { lost: { status: 'z' }, correction: { note: 'b' }, want: { status: 'z', note: 'b' } },
    unsent: { lost: { status: 'z', note: 'z' }, unsent: { status: 'a', note: 'a' }, want: {} },
  };
  const first = { ...newOrder(), ...lines('a') };
  const each = Object.entries(cases);
  for (const [key] of each) await put(prefix + key, first);
  const [a, b] = [await openDevice(t, 'a', prefix), await openDevice(t, 'b', prefix)];
  await dynamo('backup', location);
  await sleep(MARGIN_MS);
  for (const [key, { lost }] of each) await a.edit(key, (order) => ({ ...order, ...lost }));
  await b.sync();
  a.isOnline = b.isOnline = false;
  for (const [key, { unsent }] of each) if (unsent) await b.edit(key, (order) => ({ ...order, ...unsent }));
  await control('lose');
  await dynamo('restore', location);
  for (const [key, { correction }] of each) if (correction) await put(prefix + key, { ...first, ...correction });
  for (const device of [b, a]) await device.sync();
  const want = Object.fromEntries(each.map(([key, { want }]) => [key, { ...first, ...want }]));
  assert.deepEqual(await stored(prefix, whole), want);
  const refusedKeys = each.filter(([, { isRefused }]) => isRefused).map(([key]) => key);
  assert.deepEqual([a.refused().map(([key]) => key), b.refused()], [refusedKeys.sort(), []]);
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
