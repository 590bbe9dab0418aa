// Three devices make random edits of a document or a collection under faults, on the cluster of TestOfflineDocument in
// tests/clients. The seed fixes the steps, but not the timing of the nodes. TEST_SEED is the first seed, and
// OFFLINE_SEEDS their number.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from 'dynamo-client';
import { OfflineCollection, OfflineDocument } from 'dynamo-client/offline';
import { replace } from '../simulation/clock.js';
import { randomOf } from '../simulation/random.js';

const STEPS = 400;
const TOKEN = 'token-of-the-admin';
const EMPTY = { stock: 100, items: [], edits: {} };
const WEEK_MS = 7 * 24 * 3600 * 1000;

const endpoints = process.env.DYNAMO_ENDPOINTS.split(',');
const admin = new Client({ endpoints, token: TOKEN, timeoutMs: 60000, retryTimeoutMs: 120000 });
/** Another client, which gives up soon. */
const office = new Client({ endpoints, token: TOKEN, retryTimeoutMs: 0 });
const realFetch = fetch;
const noRoute = () => Promise.reject(new TypeError('Failed to fetch'));

const pass = (send) => send();
const loginPage = async () => new Response('<h1>Please log in</h1>', { headers: { 'content-type': 'text/html' } });

/** Asks the Go test to kill a node, to cut two off, or to heal the cluster. */
async function control(path) {
  const response = await realFetch(`${process.env.DYNAMO_CONTROL}/${path}`, { method: 'POST' });
  assert.ok(response.ok, await response.text());
}

/** What a device's network does with a request. `send` passes it to the node. */
const NETWORKS = {
  good: { read: pass, write: pass },
  offline: { read: noRoute, write: noRoute },
  hotel: { read: loginPage, write: loginPage },
  lostResponses: { read: pass, write: (send) => send().then(noRoute) },
  lostRequests: { read: pass, write: noRoute },
  lateRequests: { read: pass, write: (send) => noRoute(send(300).catch(() => {})) },
};

class Device {
  network = 'good';
  hasExpiredToken = false;
  isFull = false;
  tabs = [];
  #texts = new Map();
  #storage = {
    getItem: async (name) => this.#texts.get(name),
    setItem: async (name, text) => {
      await sleep(1);
      if (this.isFull) throw new RangeError('the storage is full');
      this.#texts.set(name, text);
    },
    getAllKeys: async () => [...this.#texts.keys()],
  };

  constructor(name, ledger) {
    Object.assign(this, { name, ledger });
  }

  /** The path of the endpoints tells the fetch of the test whose request it has. */
  async openTab(urls = endpoints) {
    const client = new Client({
      endpoints: urls.map((url) => `${url}/${this.name}`),
      token: () => (this.hasExpiredToken ? 'an-expired-token' : TOKEN),
      tokenMaxAgeMs: 0,
    });
    this.tabs.push(await this.ledger.open(client, this.#storage));
  }
}

/** Returns the handler for the error of an edit or a delete. */
const markAsFailed = (entry) => (error) => {
  assert.match(error.message, /storage is full|10 refused edits/);
  entry.hasFailed = true;
};

/** Records what the application has asked for and was told, and derives the value that the store must have. */
class DocumentLedger {
  edits = [];
  refused = [];
  /** The weighted steps that only this ledger has. */
  steps = [];

  constructor(key) {
    this.key = key;
  }

  open(client, storage) {
    return OfflineDocument.open(client, 'lists', this.key, { empty: EMPTY, storage });
  }

  read() {
    return admin.get('lists', this.key, { r: 'all', sloppy: false });
  }

  /** Checks the store and the tabs, and returns a summary. */
  async finish(tabs) {
    const stored = await this.read();
    assert.equal(stored.inexact, undefined);
    this.check(stored.json());
    await Promise.all(tabs.map((tab) => tab.whenSynced()));
    for (const tab of tabs) assert.deepEqual(tab.value, stored.json());
    return `${Object.keys(stored.json().edits).length} of ${this.edits.length} edits stored`;
  }

  /** Each edit counts itself in `edits`, so the stored value shows how often it has taken effect. */
  async edit(device, tab, kind, amount) {
    const edit = { id: `${device.name}-${this.edits.length}`, kind, amount };
    const isOwn = (id) => id.startsWith(device.name);
    this.edits.push(edit);
    const change = (value) => {
      edit.buildsOn = Object.keys(value.edits).filter(isOwn);
      value.edits[edit.id] = 1;
      value.stock += amount;
      if (kind === 'add') value.items.push({ id: edit.id });
      if (kind === 'remove') edit.removes = value.items.findLast((item) => isOwn(item.id))?.id;
      value.items = value.items.filter((item) => item.id !== edit.removes);
      if (kind === 'wrongType') value.wrong = 'not a number';
      if (kind === 'tooLarge') value.padding = 'x'.repeat(70000);
      if (kind === 'repair') value.wrong = value.padding = undefined;
    };
    await tab.edit(change).catch(markAsFailed(edit));
  }

  check(stored) {
    const expected = { stock: EMPTY.stock, items: new Set() };
    for (const { id, kind, amount, removes, buildsOn, hasFailed } of this.edits) {
      const count = stored.edits[id] ?? 0;
      const reports = this.refused.filter(({ value }) => value.edits[id]);
      assert.ok(count === 0 || (count === 1 && !hasFailed), `${id} counts ${count} times`);
      assert.ok(count === 1 || hasFailed || reports.length > 0, `${id} is lost without a report`);
      if (count === 0) continue;
      for (const earlier of buildsOn) assert.equal(stored.edits[earlier], 1, `${id} is stored without ${earlier}`);
      expected.stock += amount;
      if (kind === 'add') expected.items.add(id);
      expected.items.delete(removes);
    }
    for (const { value, error } of this.refused) {
      assert.ok(value.wrong || value.padding || error.code === 'retry_too_late', `a valid edit has got ${error}`);
      const isStored = Object.keys(value.edits).every((id) => stored.edits[id]);
      assert.ok(!isStored || error.maybeStored, `a stored edit is reported as ${error}`);
    }
    assert.deepEqual({ stock: stored.stock, items: new Set(stored.items.map((item) => item.id)) }, expected);
  }
}

/** The same for documents that devices create and delete, and that the office deletes too. No key is created twice. */
class CollectionLedger {
  /** The edits of each key, of which the first creates it, and the edits that each of its deletes has seen. */
  documents = new Map();
  refused = [];
  #edits = 0;

  constructor(name, { pick }) {
    Object.assign(this, { prefix: `${name}/`, pick });
    this.steps = [
      [5, (device) => this.edit(device, pick(device.tabs), 'create', 100)],
      [3, (device) => this.#delete(pick(device.tabs))],
      [2, () => this.#deleteInOffice()],
    ];
  }

  open(client, storage) {
    return OfflineCollection.open(client, 'lists', this.prefix, { storage });
  }

  async read() {
    const keys = [...this.documents.keys()];
    const results = await admin.batch(
      'lists',
      keys.map((key) => ({ op: 'get', key })),
      { r: 'all', sloppy: false },
    );
    return new Map(keys.map((key, i) => [key, results[i].value]));
  }

  async edit(device, tab, kind, amount) {
    const edit = { id: `${device.name}-${++this.#edits}`, amount };
    const key = (kind !== 'create' && this.pick([...tab.values.keys()])) || this.prefix + edit.id;
    if (!this.documents.has(key)) this.documents.set(key, { edits: [], deletes: [] });
    this.documents.get(key).edits.push(edit);
    const change = (old) => {
      const value = old ?? { title: key, stock: 0, edits: {} };
      edit.buildsOn = Object.keys(value.edits);
      value.edits[edit.id] = 1;
      value.stock += amount;
      if (kind === 'wrongType') value.wrong = 'not a number';
      if (kind === 'tooLarge') value.padding = 'x'.repeat(70000);
      if (kind === 'repair') value.wrong = value.padding = undefined;
      return value;
    };
    await tab.edit(key, change).catch(markAsFailed(edit));
  }

  async #delete(tab) {
    const [key, value] = this.pick([...tab.values]) ?? [];
    if (!key) return;
    const entry = { seen: value.edits, isOfDevice: true };
    this.documents.get(key).deletes.push(entry);
    await tab.delete(key).catch(markAsFailed(entry));
  }

  async #deleteInOffice() {
    const key = this.pick([...this.documents.keys()]);
    const read = key && (await office.get('lists', key, { sloppy: false }).catch(() => {}));
    if (!read?.found) return;
    const entry = { seen: read.json().edits };
    this.documents.get(key).deletes.push(entry);
    await office.delete('lists', key, { ifMatch: read.etag, sloppy: false }).then(
      () => (entry.hasSucceeded = true),
      (error) => (entry.hasFailed = !error.maybeStored),
    );
  }

  async finish(tabs) {
    const stored = await this.read();
    for (const [key, read] of stored) this.#check(key, read);
    const values = new Map([...stored].filter(([, read]) => read.found).map(([key, read]) => [key, read.json()]));
    await Promise.all(tabs.map((tab) => tab.whenSynced()));
    for (const tab of tabs) assert.deepEqual(tab.values, values);
    return `${this.#edits} edits; ${values.size} of ${stored.size} documents are left`;
  }

  #check(key, read) {
    const edits = this.documents.get(key).edits;
    const deletes = this.documents.get(key).deletes.filter(({ hasFailed }) => !hasFailed);
    const refused = this.refused.filter((refusal) => refusal.key === key);
    const stored = read.found ? read.json() : undefined;
    let stock = 0;
    for (const { id, amount, buildsOn, hasFailed } of edits) {
      const count = stored?.edits[id] ?? 0;
      const isExplained = refused.some(({ value }) => value?.edits[id]) || deletes.some(({ seen }) => seen[id]);
      assert.ok(count === 0 || (count === 1 && !hasFailed), `${id} counts ${count} times`);
      assert.ok(count === 1 || hasFailed || isExplained, `${id} is lost without a report`);
      for (const earlier of count ? buildsOn : []) assert.equal(stored.edits[earlier], 1, `${id} lacks ${earlier}`);
      stock += count * amount;
    }
    for (const { value, error } of refused) {
      const hasReason = value?.wrong || value?.padding || error.code === 'retry_too_late';
      assert.ok(hasReason || (error.status === 412 && deletes.length > 0), `a valid edit of ${key} has got ${error}`);
      const isStored = value && Object.keys(value.edits).every((id) => stored?.edits[id]);
      assert.ok(!isStored || error.maybeStored, `a stored edit of ${key} is reported as ${error}`);
    }
    if (!stored) return;
    assert.deepEqual([stored.title, stored.stock, read.inexact], [key, stock, undefined]);
    assert.ok(!deletes.some(({ hasSucceeded }) => hasSucceeded), `${key} is back after the office has deleted it`);
    const isDeleteLost = deletes.some(({ isOfDevice }) => isOfDevice) && !refused.some(({ value }) => value === null);
    assert.ok(!isDeleteLost, `a delete of ${key} is lost without a report`);
  }
}

/** A batch of reads is a POST too. */
const isWrite = ({ method, body }) => method !== 'GET' && !Buffer.from(body ?? '').includes('{"op":"get"');

async function run(t, seed, Ledger) {
  const { below, pick } = randomOf(seed);
  const ledger = new Ledger(`${seed}-${crypto.randomUUID()}`, { pick });
  const devices = ['phone', 'laptop', 'tablet'].map((name) => new Device(name, ledger));
  const allTabs = () => devices.flatMap((device) => device.tabs);
  t.after(() => Promise.all(allTabs().map((tab) => tab.close())));
  const writes = new Set();
  replace(t, globalThis, 'fetch', (url, init) => {
    const device = devices.find(({ name }) => url.includes(`/${name}/`));
    if (!device) return realFetch(url, init);
    const target = url.replace(`/${device.name}/`, '/');
    if (!isWrite(init)) return NETWORKS[device.network].read(() => realFetch(target, init));
    return NETWORKS[device.network].write((delayMs = 0) => {
      const write = sleep(delayMs).then(() => realFetch(target, { ...init, signal: undefined })); // outlives its tab
      writes.add(write);
      return write.finally(() => writes.delete(write));
    });
  });
  const realNow = Date.now;
  let weeks = 0;
  replace(t, Date, 'now', () => realNow() + weeks * WEEK_MS);
  // Only the devices' clocks jump. In a real week, all requests would end, and the replicas would be repaired.
  const passWeek = async () => {
    await control('heal');
    do {
      await Promise.allSettled(writes);
      await ledger.read();
    } while (writes.size > 0);
    weeks++;
  };

  const edit = (kinds) => (device) => ledger.edit(device, pick(device.tabs), pick(kinds), below(19) - 9);
  const reload = async (device, urls) => {
    await Promise.all(device.tabs.splice(0).map((tab) => tab.close()));
    await device.openTab(urls);
  };
  const dismiss = async ({ tabs: [tab], isFull }) => {
    ledger.refused.push(...tab.refused);
    if (!isFull) await tab.dismiss();
  };
  const recover = (device) => {
    Object.assign(device, { network: 'good', hasExpiredToken: false, isFull: false });
    device.tabs[0].whenSynced().catch(() => {}); // ends the pause between attempts
  };
  // A random partition rarely lasts until the nodes have noticed it, and use fallbacks.
  const editOnBothSides = async (device) => {
    await control('heal');
    await control('split/0');
    await sleep(8000);
    recover(device);
    for (const url of [0, 2, 1, 3].map((i) => endpoints[i])) {
      await reload(device, [url]);
      for (const kind of ['repair', 'remove', 'add']) await edit([kind])(device);
      await sleep(1000);
    }
    await reload(device);
  };
  const weightedSteps = [
    [40, edit(['add', 'add', 'remove', 'repair'])],
    [3, edit(['wrongType', 'tooLarge'])],
    [18, recover],
    [10, (device) => (device.network = pick(Object.keys(NETWORKS)))],
    [2, (device) => (device.hasExpiredToken = true)],
    [2, (device) => (device.isFull = true)],
    [5, reload],
    [5, (device) => (device.tabs.length < 3 ? device.openTab() : device.tabs.shift().close())],
    [2, dismiss],
    [2, passWeek],
    [1, () => control(`kill/${below(endpoints.length)}`)],
    [1, () => control(`split/${below(endpoints.length)}`)],
    [2, () => control('heal')],
    ...ledger.steps,
  ];
  const steps = weightedSteps.flatMap(([weight, step]) => Array(weight).fill(step));

  for (const device of devices) await device.openTab();
  for (let i = 0; i < STEPS; i++) {
    const step = i === STEPS / 2 ? editOnBothSides : pick(steps);
    await step(pick(devices));
    await sleep(below(60));
  }
  for (const device of devices) {
    recover(device);
    await ledger.edit(device, device.tabs[0], 'repair', 1);
  }
  await passWeek(); // otherwise the refusal of a retry would take a minute to become final
  await Promise.all(allTabs().map((tab) => tab.whenSynced()));
  for (const device of devices) await dismiss(device);

  const summary = await ledger.finish(allTabs());
  t.diagnostic(`${summary}; refused: ${ledger.refused.map(({ error }) => error.code)}`);
}

test('the keyspace merges', async () => {
  await admin.putKeyspace('lists', { strict: true, ancestors: true, conflict: 'resolver', max_value_bytes: 65536 });
  await admin.uploadResolver('lists', { rules: 'stock: sum\nwrong: sum\nitems: list by id\nedits.*: sum' });
});

const firstSeed = Number(process.env.TEST_SEED ?? Math.floor(Math.random() * 2 ** 31));
for (let seed = firstSeed; seed < firstSeed + Number(process.env.OFFLINE_SEEDS ?? 2); seed++) {
  for (const [kind, Ledger] of Object.entries({ document: DocumentLedger, collection: CollectionLedger })) {
    const name = `each edit of a ${kind} counts once or is reported, with TEST_SEED=${seed}`;
    test(name, { timeout: 600000 }, (t) => run(t, seed, Ledger));
  }
}
