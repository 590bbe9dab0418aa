// What the releases from 0.14 on have stored on a device. The scripts in recorded describe the edits.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { OfflineCollection, OfflineDocument } from 'dynamo-client/offline';
import { replace, VirtualClock } from './simulation/clock.js';
import { DocumentNode } from './simulation/documents.js';

const MINUTE = 60000;
const TITLE = 'Zoë’s list';
const load = (name) => JSON.parse(readFileSync(new URL(`recorded/${name}.json`, import.meta.url), 'utf8'));
const recording = load('offline-0.14');

const respond = (status, body, headers) =>
  new Response(body, { status, headers: { 'x-dynamo-node': 'n1', ...headers } });

/** A node whose number `n` has the rule sum. Another device has added 100. */
class Node {
  n = 110;
  isReachable = false;
  /** The base and the value of each change that has arrived. */
  changes = [];
  #receipts = new Map();

  /** Stores a change unless it is a retry, which must have the same body. */
  store({ idempotencyKey, body }) {
    const { base_base64, value_base64 } = JSON.parse(body);
    const [base, value] = [base_base64, value_base64].map((text) => JSON.parse(Buffer.from(text, 'base64')));
    if (!this.#receipts.has(idempotencyKey)) {
      this.#receipts.set(idempotencyKey, body);
      this.n += value.n - base.n;
    }
    return [base.n, value.n, this.#receipts.get(idempotencyKey) === body];
  }

  fetch = async (url, { method, headers, body }) => {
    if (!this.isReachable || url.includes('/v1/watch/')) throw new TypeError('Failed to fetch');
    if (method === 'GET') return respond(200, JSON.stringify({ n: this.n, title: TITLE }), { etag: `"${this.n}"` });
    const change = { idempotencyKey: headers.get('idempotency-key'), body: Buffer.from(body).toString() };
    this.changes.push(this.store(change));
    return respond(204, null);
  };
}

for (const hasArrived of [true, false]) {
  test(`a document of 0.14 sends its edits once, if the lost one has ${hasArrived ? '' : 'not '}arrived`, async (t) => {
    const documents = [];
    t.after(() => Promise.all(documents.map((document) => document.close())));
    const clock = new VirtualClock(t);
    clock.now = recording.time + MINUTE;
    const node = new Node();
    if (hasArrived) node.store(recording.lost);
    replace(t, globalThis, 'fetch', node.fetch);
    const texts = new Map(Object.entries(recording.texts));
    const storage = { getItem: (name) => texts.get(name), setItem: (name, text) => texts.set(name, text) };
    const open = async () => {
      const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
      documents.push(await OfflineDocument.open(client, 'lists', 'k', { empty: { n: 0 }, user: 'ann', storage }));
      await clock.advance(0);
      return documents.at(-1);
    };
    const expect = (document, n, unsent) => {
      assert.deepEqual([document.value, document.unsent], [{ n, title: TITLE }, unsent]);
      const refused = document.refused.map(({ value, error }) => [value.n, error.code, error.status, error.detail]);
      assert.deepEqual(refused, [[99, 'operation_refused', 422, 'too many']]);
    };

    const document = await open();
    expect(document, 16, 3);
    node.isReachable = true;
    await clock.advance(MINUTE);
    expect(document, 116, 0);
    await document.close();
    expect(await open(), 116, 0);
    assert.deepEqual(node.changes, [
      [10, 11, true],
      [11, 16, true],
    ]);
  });
}

test('a collection of 0.15 sends its edits once to a node that knows the keys of devices', async (t) => {
  const { time, texts, values, receipts } = load('collection-0.15');
  const clock = new VirtualClock(t);
  clock.now = time + MINUTE;
  const node = Object.assign(new DocumentNode(), {
    isReachable: false,
    receipts: new Set(receipts),
    oldestCursor: 100,
  });
  for (const [key, value] of Object.entries(values)) node.store(key, value);
  replace(t, globalThis, 'fetch', async (url, init) => {
    const response = await node.fetch(url, init);
    response.headers.set('x-dynamo-backup', `era=a&now=${clock.now}&backup=0&format=8`);
    return response;
  });
  const storage = {
    getItem: (name) => texts[name],
    setItem: (name, text) => (texts[name] = text),
    getAllKeys: () => Object.keys(texts),
  };
  const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
  const docs = await OfflineCollection.open(client, 'shop', '', { user: 'ann', storage });
  const expect = (forked, unsent) => {
    const numbers = Object.fromEntries([...docs.values].map(([key, { n }]) => [key, n]));
    assert.deepEqual([numbers, docs.unsent], [{ created: 7, forked, idle: 10, lost: 13, refused: 10 }, unsent]);
    assert.deepEqual(
      docs.refused.map(({ key, base, value }) => [key, base, value]),
      [['refused', undefined, { n: 99 }]],
    );
  };
  try {
    expect(15, 6);
    node.isReachable = true;
    await clock.advance(MINUTE);
    expect(16, 0);
    assert.deepEqual([node.value('lost'), node.value('deleted')], [{ n: 13 }, null]);
  } finally {
    await docs.close();
  }
});

for (const prefix of ['one/', 'many/']) {
  const kind = prefix === 'one/' ? 'documents' : 'a collection';
  test(`the edits and refusals of ${kind} of 0.16 outlast the return of a document and a restore`, async (t) => {
    const { time, note, texts, values, receipts } = load('restore-0.16');
    const opened = [];
    t.after(() => Promise.all(opened.map((offline) => offline.close())));
    const clock = new VirtualClock(t);
    clock.now = time + MINUTE;
    let node = Object.assign(new DocumentNode(), { isReachable: false, receipts: new Set(receipts) });
    node.oldestCursor = Infinity;
    for (const [key, value] of Object.entries(values)) node.store(key, value);
    let header = note;
    replace(t, globalThis, 'fetch', async (url, init) => {
      const response = await node.fetch(url, init);
      response.headers.set('x-dynamo-backup', `${header}&now=${clock.now}`);
      return response;
    });
    const storage = {
      getItem: (name) => texts[name],
      setItem: (name, text) => (texts[name] = text),
      getAllKeys: () => Object.keys(texts),
    };
    const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
    const options = { user: 'ann', storage };
    const keys = ['lost', 'missing', 'refused', 'resent'].map((name) => prefix + name);
    if (prefix === 'many/') opened.push(await OfflineCollection.open(client, 'shop', prefix, options));
    else for (const key of keys) opened.push(await OfflineDocument.open(client, 'shop', key, options));
    const shown = () => keys.map((key, i) => (prefix === 'many/' ? opened[0].values.get(key) : opened[i].value)?.n);
    const stored = () => keys.map((key) => node.value(key)?.n);
    const unsent = () => opened.reduce((sum, offline) => sum + offline.unsent, 0);
    const refused = () =>
      opened
        .flatMap((offline) => offline.refused)
        .map(({ key, base, value, error }) => [key.slice(prefix.length), base.n, value.n, error.code])
        .sort();
    const final = ['refused', 10, 99, 'operation_refused'];
    const all = [['missing', 10, 11, 'restored'], ['missing', 111, 113, 'restored'], final];
    assert.deepEqual([shown(), unsent(), refused()], [[13, undefined, 10, 11], 2, all]);

    node.isReachable = true;
    await clock.advance(MINUTE);
    assert.deepEqual([stored(), unsent(), refused()], [[13, undefined, 10, 11], 0, all]);

    node.store(`${prefix}missing`, { n: 10 });
    await clock.advance(MINUTE);
    assert.deepEqual([shown(), stored(), unsent(), refused()], [[13, 13, 10, 11], [13, 13, 10, 11], 0, [final]]);

    node.isReachable = false;
    node = Object.assign(new DocumentNode(), { oldestCursor: Infinity });
    for (const key of keys) node.store(key, { n: 10 }, { etag: '"restored"' });
    header = note.replace('era=b', 'era=c');
    await clock.advance(2 * MINUTE);
    assert.deepEqual([shown(), stored(), unsent(), refused()], [[13, 13, 10, 11], [13, 13, 10, 11], 0, [final]]);
  });
}
