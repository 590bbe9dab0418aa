// What a device keeps for a restore, and sends again. cluster/offline-restore.test.js restores real backups.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { OfflineCollection } from 'dynamo-client/offline';
import { pack, repack, unpack } from '../dist/offline/kept.js';
import { replace, VirtualClock } from './simulation/clock.js';
import { DocumentNode } from './simulation/documents.js';
import { randomOf } from './simulation/random.js';

const MINUTE = 60000;
const DAY = 24 * 60 * MINUTE;
const SEEDS = 5;
const firstSeed = Number(process.env.TEST_SEED ?? Math.floor(Math.random() * 2 ** 31));

const noRoute = () => Promise.reject(new TypeError('Failed to fetch'));
const isWrite = ({ op }) => op !== 'get';
const refusedOf = ({ refused }) => refused.map(({ key, base, value, error }) => [key, base?.n, value?.n, error.code]);

/** The nodes that follow each other at one address. Their clock is `offset` ahead of that of the devices. */
class Cluster {
  offset = 0;
  losesResponses = false;
  /** The ages that the writes have stated, and the number of first attempts that were none. */
  ages = [];
  unstatedRetries = 0;
  #eras = 0;

  constructor() {
    this.lose();
  }

  get now() {
    return Date.now() + this.offset;
  }

  lose() {
    if (this.node) this.node.isReachable = false;
    this.node = Object.assign(new DocumentNode(), { oldestCursor: this.#eras ? Infinity : 0 });
    Object.assign(this, { era: `e${++this.#eras}`, last: 0, restored: 0, origins: [] });
  }

  beginBackup() {
    return { era: this.era, started: this.now, origins: this.origins };
  }

  /** The backup has the writes up to now. */
  endBackup(point = this.beginBackup()) {
    this.last = point.started;
    return { ...point, ended: this.now, entries: new Map(this.node.entries), receipts: new Set(this.node.receipts) };
  }

  restore({ era, started, ended, origins, entries, receipts }) {
    this.lose();
    for (const [key, { text }] of entries) this.node.store(key, text, { etag: `"${this.era} ${key}"` });
    this.node.receipts = new Set(receipts);
    Object.assign(this, { last: started, restored: ended, origins: [`${era}.${started}`, ...origins] });
  }

  fetch = async (url, init) => {
    const age = init.headers.get('x-dynamo-retry-age');
    let writes = false;
    this.node.onLine = (line, serve) => {
      const result = serve();
      writes ||= isWrite(line);
      if (isWrite(line)) this.ages.push(age);
      if (result.replayed && age === null) this.unstatedRetries++;
      return result;
    };
    const response = await this.node.fetch(url, init);
    if (writes && this.losesResponses) return noRoute();
    const from = this.origins.map((origin) => `&from=${origin}`).join('');
    const note = `era=${this.era}&now=${this.now}&backup=${this.last}&format=8&restored=${this.restored}${from}`;
    response.headers.set('x-dynamo-backup', note);
    return response;
  };
}

function setUp(t) {
  const opened = [];
  t.after(() => Promise.all(opened.map((offline) => offline.close())));
  const clock = new VirtualClock(t);
  const cluster = new Cluster();
  replace(t, globalThis, 'fetch', cluster.fetch);
  /** Returns a device, whose `docs` are replaced by `reopen`. */
  const newDevice = async () => {
    const texts = new Map();
    const storage = {
      getItem: (name) => texts.get(name),
      setItem: (name, text) => texts.set(name, text),
      removeItem: (name) => texts.delete(name),
      getAllKeys: () => [...texts.keys()],
    };
    const device = {
      textOf: (key) => texts.get(`dynamo-offline//shop/${key}`),
      rewrite: (key, change) => texts.set(`dynamo-offline//shop/${key}`, change(device.textOf(key))),
      async reopen() {
        await device.docs?.close();
        const client = new Client({ endpoints: ['http://127.0.0.1:1'], timeoutMs: 10 * MINUTE, retryTimeoutMs: 0 });
        device.docs = await OfflineCollection.open(client, 'shop', '', { storage });
        opened.push(device.docs);
        await clock.advance(0);
      },
      async sync() {
        let isSynced = false;
        device.docs.whenSynced().then(() => (isSynced = true));
        for (let i = 0; !isSynced; i++) {
          assert.ok(i < 100, `no end: ${device.docs.error}`);
          await clock.advance(i && 1000);
        }
      },
      async add(key, n) {
        await device.docs.edit(key, (value) => ({ ...value, n: (value?.n ?? 0) + n }));
        await clock.advance(0);
      },
    };
    await device.reopen();
    return device;
  };
  return { clock, cluster, newDevice };
}

test('kept changes have their texts, whatever follows them', () => {
  const { below, pick } = randomOf(firstSeed);
  const text = () => (below(8) ? Array.from({ length: below(6) }, () => pick(['a', 'b', '😀', '😁'])).join('') : null);
  for (let i = 0; i < 2000; i++) {
    const links = Array.from({ length: below(4) }, () => ({ base: text(), value: text() }));
    const [old, next] = [text(), text()];
    const stored = JSON.parse(JSON.stringify(repack(pack(links, old), old, next)));
    assert.deepEqual(unpack(stored, next), links, `TEST_SEED=${firstSeed}`);
  }
});

for (let seed = firstSeed; seed < firstSeed + Number(process.env.OFFLINE_SEEDS ?? SEEDS); seed++) {
  test(`each edit counts once through slow backups and restores of any of them, TEST_SEED=${seed}`, async (t) => {
    const { below, pick } = randomOf(seed);
    const { clock, cluster, newDevice } = setUp(t);
    const devices = [await newDevice(), await newDevice()];
    const points = [cluster.endBackup()];
    const totals = {};
    let running;
    const edit = async (device) => {
      const key = below(4) ? pick([...device.docs.values.keys()]) : undefined;
      const [name, n] = [key ?? `k${Object.keys(totals).length}`, 1 + below(1000)];
      totals[name] = (totals[name] ?? 0) + n;
      await device.add(name, n);
    };
    const backUp = () => {
      if (running) points.push(cluster.endBackup(running));
      running = running ? undefined : cluster.beginBackup();
    };
    const restore = () => {
      running = undefined;
      cluster.restore(pick(points));
    };
    const weightedActions = [
      [10, edit],
      [4, () => clock.advance(pick([1000, 10000, MINUTE]))],
      [3, backUp],
      [1, restore],
      [2, () => (cluster.losesResponses = !below(3))],
      [2, () => (cluster.node.isReachable = below(3) > 0)],
      [1, (device) => device.reopen()],
    ];
    const actions = weightedActions.flatMap(([weight, action]) => Array(weight).fill(action));
    for (let i = 0; i < 80; i++) {
      await pick(actions)(pick(devices));
      clock.sleep(1);
    }

    Object.assign(cluster, { losesResponses: false }).node.isReachable = true;
    for (const { sync } of [...devices, ...devices, ...devices]) await sync();
    assert.deepEqual(
      devices.flatMap(({ docs }) => refusedOf(docs)),
      [],
    );
    assert.deepEqual(
      Object.fromEntries([...cluster.node.entries.keys()].map((k) => [k, cluster.node.value(k).n])),
      totals,
    );
    assert.equal(cluster.unstatedRetries, 0);
  });
}

test('a device keeps the differences of a large document, and not its values', async (t) => {
  const { cluster, newDevice } = setUp(t);
  cluster.node.store('k', { n: 0, text: 'x'.repeat(100000) });
  const point = cluster.endBackup();
  const till = await newDevice();
  for (let i = 0; i < 20; i++) await till.add('k', 1);
  assert.ok(till.textOf('k').length < 110000);
  cluster.restore(point);
  await till.sync();
  assert.deepEqual([cluster.node.value('k').n, till.docs.refused], [20, []]);
});

test('changes that are no longer kept are reported, with all that build on them', async (t) => {
  const { clock, cluster, newDevice } = setUp(t);
  for (const key of ['k', 'deleted']) cluster.node.store(key, { n: 1 });
  const point = cluster.endBackup();
  const till = await newDevice();
  await till.add('k', 5);
  await till.docs.delete('deleted');
  await clock.advance(MINUTE);
  clock.sleep(2 * DAY);
  cluster.endBackup();
  await till.add('k', -5);
  cluster.restore(point);
  await till.add('k', 1);
  await till.sync();
  assert.deepEqual([cluster.node.value('k').n, cluster.node.value('deleted').n], [1, 1]);
  assert.deepEqual(refusedOf(till.docs).sort(), [
    ['deleted', undefined, undefined, 'restored'],
    ['k', undefined, 6, 'restored'],
    ['k', 6, 2, 'restored'],
  ]);
});

test('without backups, a deleted document soon leaves the device', async (t) => {
  const { clock, cluster, newDevice } = setUp(t);
  const till = await newDevice();
  await till.add('k', 1);
  await till.docs.delete('k');
  await clock.advance(0);
  clock.sleep(60 * MINUTE);
  await till.reopen();
  cluster.node.store('other', { n: 1 });
  await till.sync();
  assert.equal(till.textOf('k'), undefined);
});

test('a device that has seen the empty cluster still sends its edits after the restore', async (t) => {
  const { cluster, newDevice } = setUp(t);
  cluster.node.store('tea', { n: 1 });
  const point = cluster.endBackup();
  const till = await newDevice();
  await till.add('sale', 1);
  cluster.lose();
  await till.sync();
  assert.equal(till.docs.values.size, 0);
  cluster.restore(point);
  await till.sync();
  assert.deepEqual([cluster.node.value('sale'), till.docs.values.get('sale')], [{ n: 1 }, { n: 1 }]);
});

test('the edit of a missing document is not sent once it has been dismissed', async (t) => {
  const { clock, cluster, newDevice } = setUp(t);
  const point = cluster.endBackup();
  const till = await newDevice();
  await clock.advance(MINUTE);
  cluster.node.store('k', { n: 1 });
  await till.sync();
  await till.add('k', 1);
  cluster.restore(point);
  await till.sync();
  assert.deepEqual(refusedOf(till.docs), [['k', 1, 2, 'restored']]);
  await till.docs.dismiss();
  cluster.node.store('k', { n: 2 });
  await till.sync();
  assert.deepEqual(cluster.node.value('k'), { n: 2 });
});

test('a delete whose response was lost is sent again, and an expired document is not', async (t) => {
  const { clock, cluster, newDevice } = setUp(t);
  cluster.node.store('k', { n: 1 });
  const point = cluster.endBackup();
  const till = await newDevice();
  await till.add('session', 1);
  cluster.node.store('session', { n: 1 }, { expires: new Date(cluster.now + MINUTE).toISOString() });
  cluster.losesResponses = true;
  await till.docs.delete('k');
  await clock.advance(2 * MINUTE);
  cluster.losesResponses = false;
  cluster.restore(point);
  await till.sync();
  assert.deepEqual([cluster.node.entries.size, till.docs.refused], [0, []]);
});

test('a document that was entered again by hand is not added to', async (t) => {
  const { cluster, newDevice } = setUp(t);
  const point = cluster.endBackup();
  const till = await newDevice();
  await till.add('sale', 450);
  cluster.restore(point);
  cluster.node.store('sale', { n: 450 }, { etag: '"by hand"' });
  await till.sync();
  assert.deepEqual(cluster.node.value('sale'), { n: 450 });
  assert.deepEqual(refusedOf(till.docs), [['sale', undefined, 450, 'precondition_failed']]);
});

test('an attempt without an answer is not repeated in a keyspace that an import has replaced', async (t) => {
  const { cluster, newDevice } = setUp(t);
  cluster.node.store('k', { n: 1 });
  const till = await newDevice();
  cluster.losesResponses = true;
  await till.add('k', 1);
  cluster.lose();
  cluster.node.store('k', { n: 2 });
  await till.sync();
  assert.deepEqual([cluster.node.value('k').n, refusedOf(till.docs)], [2, [['k', 1, 2, 'restored']]]);
});

for (const jump of [365 * DAY, -365 * DAY]) {
  test(`the age of a retry is the cluster's if the clock is set ${jump > 0 ? 'forward' : 'back'}`, async (t) => {
    const { clock, cluster, newDevice } = setUp(t);
    const till = await newDevice();
    cluster.losesResponses = true;
    await till.add('k', 1);
    cluster.losesResponses = false;
    clock.sleep(jump + MINUTE);
    cluster.offset = -jump;
    await till.sync();
    assert.deepEqual(cluster.ages, [null, '60']);
  });
}

/** Returns a device whose edit of `k` is refused, because a restore has lost that document. */
async function withMissingDocument({ clock, cluster, newDevice }) {
  const point = cluster.endBackup();
  const till = await newDevice();
  await clock.advance(MINUTE);
  cluster.node.store('k', { n: 1 });
  await till.sync();
  await till.add('k', 1);
  cluster.restore(point);
  await till.sync();
  assert.deepEqual(refusedOf(till.docs), [['k', 1, 2, 'restored']]);
  return till;
}

test('a refusal that waits for its document is recognized whatever its text', async (t) => {
  const world = setUp(t);
  const till = await withMissingDocument(world);
  await till.docs.close();
  till.rewrite('k', (text) => text.replace(/"detail":"[^"]*"/, '"detail":"in other words"'));
  await till.reopen();
  world.cluster.node.store('k', { n: 1 });
  await till.sync();
  assert.deepEqual([world.cluster.node.value('k'), refusedOf(till.docs)], [{ n: 2 }, []]);
});

test('the return of a document takes back only the refusals whose edits are sent', async (t) => {
  const world = setUp(t);
  const { clock, cluster } = world;
  const till = await withMissingDocument(world);
  await till.add('k', 10); // the user gives up waiting
  await till.sync();
  cluster.node.store('k', null);
  await clock.advance(MINUTE);
  clock.sleep(2 * DAY);
  const later = cluster.endBackup();
  await clock.advance(MINUTE);
  cluster.node.store('k', { n: 100 });
  await till.sync();
  await till.add('k', 5);
  cluster.restore(later);
  await till.sync();
  assert.equal(till.docs.refused.length, 2);
  cluster.node.store('k', { n: 100 });
  await till.sync();
  assert.deepEqual([cluster.node.value('k'), refusedOf(till.docs)], [{ n: 105 }, [['k', 1, 2, 'restored']]]);
});

test("an attempt without an answer is not repeated for another user, if a proxy hides the cluster's time", async (t) => {
  const clock = new VirtualClock(t);
  const node = new DocumentNode();
  node.onRequest = (lines, serve) => {
    const response = serve();
    return lines.some(isWrite) ? noRoute() : response;
  };
  replace(t, globalThis, 'fetch', node.fetch);
  let sub = 'ann';
  const token = () => `header.${Buffer.from(JSON.stringify({ iss: 'app', sub })).toString('base64url')}.signature`;
  const client = new Client({ endpoints: ['http://127.0.0.1:1'], token, tokenMaxAgeMs: 0 });
  const texts = new Map();
  const storage = {
    getItem: (name) => texts.get(name),
    setItem: (name, text) => texts.set(name, text),
    getAllKeys: () => [...texts.keys()],
  };
  const docs = await OfflineCollection.open(client, 'shop', '', { storage });
  try {
    await docs.edit('k', () => ({ n: 1 }));
    await clock.advance(0);
    sub = 'bob';
    await clock.advance(MINUTE);
    assert.deepEqual([node.value('k'), refusedOf(docs)], [{ n: 1 }, [['k', undefined, 1, 'retry_too_late']]]);
  } finally {
    await docs.close();
  }
});
