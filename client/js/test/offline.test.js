// The protocol of OfflineDocument, step by step. cluster/offline.test.js runs it under random faults on real nodes.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { OfflineDocument } from 'dynamo-client/offline';
import { replace, VirtualClock } from './simulation/clock.js';

const NAME = 'dynamo-offline//lists/k';
const MINUTE = 60000;
const DAY = 24 * 60 * MINUTE;

const respond = (status, body, headers) =>
  new Response(body, { status, headers: { 'x-dynamo-node': 'n1', ...headers } });
const problem = (status, code, fields) =>
  respond(status, JSON.stringify({ code, detail: code, ...fields }), { 'content-type': 'application/problem+json' });
const noRoute = () => Promise.reject(new TypeError('Failed to fetch'));
const loseResponse = (serve) => noRoute(serve());
const refusal = () => problem(422, 'operation_refused');

/** A node with one key, whose number `n` has the rule sum. Each entry of `faults` handles one change document. */
class Node {
  value;
  version = 0;
  isReachable = true;
  faults = [];
  changes = [];
  requests = [];
  receipts = new Map();
  #watches = new Set();

  store(value) {
    this.value = value;
    this.version++;
    for (const send of this.#watches) send('change');
  }

  fetch = async (url, { method, headers, body, signal }) => {
    if (!this.isReachable) return noRoute();
    if (url.includes('/v1/watch/')) return this.#watch(signal);
    this.requests.push(method);
    assert.match(url, /r=quorum.*sloppy=false/);
    const etag = `"${this.version}"`;
    if (method === 'GET') {
      if (!this.value) return problem(404, 'not_found');
      if (headers.get('if-none-match') === etag) return respond(304, null);
      return respond(200, JSON.stringify(this.value), { etag, ...this.headers });
    }
    const { base_base64, value_base64 } = JSON.parse(Buffer.from(body));
    const [base, value] = [base_base64, value_base64].map((text) => text && JSON.parse(atob(text)));
    this.changes.push([base?.n, value.n]);
    const serve = () => {
      const receipt = this.receipts.get(headers.get('idempotency-key'));
      if (receipt) return receipt.n === value.n ? respond(204, null) : problem(422, 'idempotency_key_reused');
      if (headers.get('x-dynamo-retry-age') * 1000 > DAY) return problem(409, 'retry_too_late', { maybe_stored: true });
      if (headers.has('if-none-match') && this.value)
        return problem(412, 'precondition_failed', { maybe_stored: false });
      this.receipts.set(headers.get('idempotency-key'), value);
      this.store({ ...value, n: (this.value?.n ?? 0) + value.n - (base?.n ?? 0) });
      return respond(204, null);
    };
    return this.faults.length > 0 ? this.faults.shift()(serve) : serve();
  };

  #watch(signal) {
    const start = (stream) => {
      const send = (event) => {
        const data = { key: 'k', etag: `"${this.version}"`, value_base64: btoa(JSON.stringify(this.value)) };
        stream.enqueue(Buffer.from(`event: ${event}\nid: 1\ndata: ${JSON.stringify(data)}\n\n`));
      };
      if (this.value) send('change');
      send('ready');
      const heartbeat = setInterval(() => send('progress'), 15000);
      this.#watches.add(send);
      signal.addEventListener('abort', () => {
        clearInterval(heartbeat);
        this.#watches.delete(send);
        stream.error(signal.reason);
      });
    };
    return respond(200, new ReadableStream({ start }), { 'content-type': 'text/event-stream' });
  }
}

/** Returns a device, and a node whose key has `value`. */
function setUp(t, value) {
  const documents = [];
  t.after(() => Promise.all(documents.map((document) => document.close())));
  const clock = new VirtualClock(t);
  const node = Object.assign(new Node(), { value });
  replace(t, globalThis, 'fetch', node.fetch);
  const texts = new Map();
  const storage = { getItem: async (name) => texts.get(name), setItem: async (name, text) => texts.set(name, text) };
  const open = async (options) => {
    const client = new Client({ endpoints: ['http://127.0.0.1:1'], timeoutMs: 10 * MINUTE });
    const document = await OfflineDocument.open(client, 'lists', 'k', { empty: { n: 0 }, storage, ...options });
    documents.push(document);
    await clock.advance(0);
    return document;
  };
  /** Makes an edit, and lets its first attempt start. */
  const set = async (document, n) => {
    await document.edit((value) => ({ ...value, n }));
    await clock.advance(0);
  };
  /** Holds back the next change document, and returns the function that lets `fault` handle it. */
  const hold = (fault) => {
    let release;
    node.faults.push((serve) => new Promise((resolve) => (release = () => resolve(fault(serve)))));
    return () => release();
  };
  return { clock, node, texts, storage, open, set, hold };
}

const refusedOf = (document) => document.refused.map(({ value, error }) => [value.n, error.code, error.maybeStored]);

test('a thousand offline edits are one change, which can wait for weeks', async (t) => {
  const { clock, node, texts, open } = setUp(t, { n: 0, text: 'x'.repeat(100000) });
  const offline = await open();
  node.isReachable = false;
  for (let i = 0; i < 1000; i++) await offline.edit((value) => value.n++);
  assert.equal(offline.error.code, 'unreachable');
  assert.ok(texts.get(NAME).length < 201000);
  await offline.close();

  clock.now += 30 * DAY;
  const document = await open();
  assert.deepEqual([document.value.n, document.unsent], [1000, 1000]);
  node.isReachable = true;
  await clock.advance(MINUTE);
  assert.deepEqual(node.changes, [[0, 1000]]);
  assert.deepEqual([document.unsent, document.error, document.refused], [0, undefined, []]);
});

test('a change whose response is lost is repeated as it was, also after a reload', async (t) => {
  const { node, open, set } = setUp(t, { n: 1 });
  const first = await open();
  node.faults.push(loseResponse);
  await set(first, 2);
  await set(first, 5);
  await first.close();
  await (await open()).whenSynced();
  assert.deepEqual(node.changes.join(' '), '1,2 1,2 2,5');
  assert.equal(node.value.n, 5);
});

for (const [name, fault] of Object.entries({
  'an expired token': () => problem(401, 'unauthorized'),
  'the login page of a hotel': () => new Response('', { status: 302 }),
  'a page that forbids the network': () => new Response('', { status: 403 }),
  'a full keyspace': () => problem(507, 'quota_exceeded'),
  'a keyspace without exact merges': () => problem(405, 'method_not_allowed'),
})) {
  test(`a change outlasts ${name}, and does not age`, async (t) => {
    const { clock, node, open, set } = setUp(t, { n: 1 });
    const document = await open();
    node.faults.push(fault);
    await set(document, 2);
    assert.ok(document.error);
    clock.now += 30 * DAY;
    await document.whenSynced();
    assert.deepEqual([node.value.n, document.refused, document.error], [2, [], undefined]);
  });
}

for (const [code, fault] of Object.entries({
  operation_refused: refusal,
  forbidden: () => problem(403, 'forbidden'),
  bad_response: () => new Response('', { status: 413 }),
})) {
  test(`an edit that is refused with ${code} stays until it is dismissed`, async (t) => {
    const { node, open, set } = setUp(t, { n: 1 });
    const first = await open();
    node.faults.push(fault);
    await set(first, 10);
    assert.deepEqual([first.value.n, first.unsent], [1, 0]);
    await set(first, 2);
    await first.close();
    const document = await open();
    assert.deepEqual([node.value.n, refusedOf(document)], [2, [[10, code, false]]]);
    await document.dismiss();
    assert.deepEqual((await open()).refused, []);
  });
}

test('the edit after a refused one starts from its base', async (t) => {
  const { node, open, set, hold } = setUp(t, { n: 1 });
  const document = await open();
  const release = hold(refusal);
  await set(document, 10);
  await set(document, 2);
  release();
  await document.whenSynced();
  assert.deepEqual([node.changes.join(' '), node.value.n, document.refused], ['1,10 1,2', 2, []]);
});

for (const [name, fault, stored] of [
  ['was stored', (serve) => serve() && noRoute(), 10],
  ['was not stored', noRoute, 1],
]) {
  test(`a retry that is too late is refused with the edits behind it, if its first attempt ${name}`, async (t) => {
    const { clock, node, open, set } = setUp(t, { n: 1 });
    const document = await open();
    node.faults.push(fault);
    await set(document, 10);
    await set(document, 17);
    node.receipts.clear();
    clock.now += 2 * DAY;
    await document.whenSynced();
    assert.deepEqual([node.value.n, document.value.n], [stored, stored]);
    assert.deepEqual(refusedOf(document), [[17, 'retry_too_late', true]]);

    await document.edit((value) => value.n++);
    await document.whenSynced();
    assert.equal(node.value.n, stored + 1);
  });
}

test('the refusal of a retry is not final while the first attempt may be running', async (t) => {
  const { clock, node, open, set } = setUp(t, { n: 1 });
  const document = await open();
  let finishFirst;
  const delay = (serve) => {
    finishFirst = serve;
    return noRoute();
  };
  node.faults.push(delay, refusal, (serve) => finishFirst() && serve());
  await set(document, 2);
  await set(document, 3);
  await clock.advance(MINUTE);
  assert.deepEqual([node.value.n, document.refused], [3, []]);

  node.faults.push(noRoute, ...Array(100).fill(refusal));
  await set(document, 4);
  await clock.advance(2 * MINUTE);
  assert.deepEqual([document.unsent, refusedOf(document)], [0, [[4, 'retry_too_late', true]]]);
});

test('the content of `empty` counts once, whichever device creates the key', async (t) => {
  const { node, open, set, hold } = setUp(t);
  const document = await open({ empty: { n: 100 } });
  const release = hold((serve) => serve());
  await set(document, 101);
  node.store({ n: 102 });
  release();
  await document.whenSynced();
  assert.deepEqual([node.changes.join(' '), document.value.n, document.refused], [',101 100,101', 103, []]);
});

test('tabs send each edit once', async (t) => {
  const { node, open } = setUp(t, { n: 0 });
  const tabs = await Promise.all(Array.from({ length: 9 }, open));
  await Promise.all(tabs.map((tab) => tab.edit((value) => value.n++)));
  await Promise.all(tabs.map((tab) => tab.whenSynced()));
  assert.deepEqual(new Set(tabs.map((tab) => tab.value.n)), new Set([9]));
  assert.equal(node.changes.length, node.receipts.size);
});

test('no edit is lost if two objects stand for one storage', async (t) => {
  const { node, storage, open } = setUp(t, { n: 0 });
  const tabs = [await open({ storage: { ...storage } }), await open({ storage: { ...storage } })];
  for (let i = 0; i < 10; i++) await Promise.all(tabs.map((tab) => tab.edit((value) => value.n++)));
  await Promise.all(tabs.map((tab) => tab.whenSynced()));
  assert.deepEqual([node.value.n, tabs[0].refused], [20, []]);
});

test('a storage that hangs does not block another one', async (t) => {
  const { clock, node, open, set } = setUp(t, { n: 0 });
  const document = await open();
  const getItem = () => new Promise((_, reject) => setTimeout(() => reject(new Error('stuck')), DAY));
  const hanging = assert.rejects(open({ storage: { getItem: t.mock.fn(() => '', getItem, { times: 1 }) } }), /stuck/);
  await clock.advance(0);
  await Promise.all([set(document, 1), clock.advance(MINUTE)]);
  await document.whenSynced();
  assert.equal(node.value.n, 1);
  await document.close();
  await Promise.all([hanging, clock.advance(DAY)]);
});

test('a tab that sends out of turn makes no edit count twice', async (t) => {
  const { clock, node, storage, open, set, hold } = setUp(t, { n: 1 });
  const suspended = await open();
  const release = hold(refusal);
  await set(suspended, 2);
  await set(suspended, 3);
  node.faults.push(loseResponse);
  await (await open({ storage: { ...storage } })).close(); // another object has other locks
  release();
  await clock.advance(MINUTE);
  assert.deepEqual([node.value.n, suspended.unsent], [3, 0]);
});

for (const hasOtherTab of [true, false]) {
  test(`a tab that sleeps for days just before it sends ${hasOtherTab ? 'repeats' : 'loses'} no edit`, async (t) => {
    const { clock, node, storage, open, set } = setUp(t, { n: 1 });
    let wake;
    const setItem = async (name, text) => {
      await storage.setItem(name, text);
      if (JSON.parse(text).sent && !wake) await new Promise((resolve) => (wake = resolve));
    };
    const suspended = await open({ storage: { ...storage, setItem } });
    await set(suspended, 2);
    await Promise.all([hasOtherTab && open(), clock.advance(MINUTE)]);
    clock.now += 2 * DAY;
    node.receipts.clear();
    wake();
    await suspended.whenSynced();
    assert.deepEqual([node.value.n, suspended.refused], [2, []]);
  });
}

test('an edit counts once if the storage is duplicated', async (t) => {
  const { node, texts, open, set } = setUp(t, { n: 1 });
  const original = await open();
  node.isReachable = false;
  await set(original, 2);
  const duplicate = () => {
    let text = texts.get(NAME);
    return open({ storage: { getItem: () => text, setItem: (_, next) => (text = next) } });
  };
  const [same, edited] = [await duplicate(), await duplicate()];
  await set(edited, 3);
  node.isReachable = true;
  for (const document of [original, same, edited]) await document.whenSynced();
  assert.deepEqual([node.value.n, same.refused, refusedOf(edited)], [2, [], [[3, 'idempotency_key_reused', true]]]);
});

for (const value of [undefined, { n: 1 }]) {
  test(`an idle document ${value ? 'with' : 'without'} a value only watches`, async (t) => {
    const { clock, node, open } = setUp(t, value);
    const document = await open();
    const shown = [];
    document.subscribe(() => shown.push(document.value));
    const before = document.value;
    await document.whenSynced();
    node.requests.length = 0;
    await clock.advance(60 * MINUTE);
    assert.deepEqual([node.requests, shown], [[], []]);
    assert.equal(document.value, before);

    node.headers = { 'x-dynamo-inexact': 'no-context' };
    node.store({ n: 7 });
    await clock.advance(0);
    assert.deepEqual([node.requests, shown, document.inexact], [['GET'], [{ n: 7 }], 'no-context']);
  });
}

test('the value stays the same object if the store only reorders its fields', async (t) => {
  const { clock, node, open } = setUp(t, { n: 1, items: [{ name: 'tea', id: 1 }] });
  const document = await open();
  const isNewAfter = async (items) => {
    const before = document.value;
    node.store({ items, n: 1 });
    await clock.advance(0);
    assert.deepEqual(document.value, node.value);
    return document.value !== before;
  };
  assert.equal(await isNewAfter([{ id: 1, name: 'tea' }]), false);
  for (const items of [[{ id: 1 }], [{ id: 1, name: null }], [1, 2], [2, 1], { 0: 2, 1: 1 }, {}, [], null]) {
    assert.equal(await isNewAfter(items), true);
  }
});

test('an edit that cannot be stored fails, and is not sent', async (t) => {
  const { node, storage, open, set } = setUp(t, { n: 1 });
  const document = await open();
  const { setItem } = storage;
  storage.setItem = () => Promise.reject(new Error('full'));
  await assert.rejects(set(document, 2), /full/);
  storage.setItem = setItem;
  await document.whenSynced();
  assert.deepEqual([document.value.n, node.changes], [1, []]);
  await assert.rejects(open({ storage: undefined }), /pass the option storage/);
});

test('a part of the value that an arrow function returns does not replace the value', async (t) => {
  const { node, open } = setUp(t);
  node.isReachable = false;
  const empty = { items: [{ done: true }] };
  const document = await open({ empty });
  const editsWithoutEffect = [
    (value) => (value.items = value.items.filter(({ done }) => done)),
    (value) => value.items.sort(),
    (value) => value.items.splice(1, 1),
    (value) => Object.assign(value.items[0], { done: true }),
  ];
  for (const edit of editsWithoutEffect) await assert.rejects(document.edit(edit), /in braces/);
  assert.deepEqual([document.value, document.unsent], [empty, 0]);
});

test('edit takes the changed copy or a new value', async (t) => {
  const { node, open } = setUp(t);
  node.isReachable = false;
  const document = await open({ empty: { items: [] } });
  await document.edit((value) => value.items.push('tea'));
  await document.edit((value) => ({ ...value, done: true }));
  await document.edit((value) => (value.done = true));
  for (const wrong of [(value) => value.items.splice(0, 1), async () => {}, () => ({ n: Number.NaN })]) {
    await assert.rejects(document.edit(wrong), TypeError);
  }
  await assert.rejects(
    document.edit(async () => assert.fail('this must not become an unhandled rejection')),
    /must not be async/,
  );
  assert.deepEqual([document.value, document.unsent], [{ items: ['tea'], done: true }, 2]);
});

test('edit calls its function once and at once, and shows the result', async (t) => {
  const { node, open } = setUp(t, { n: 0, title: '' });
  const document = await open();
  const input = { value: '' };
  document.subscribe(() => (input.value = document.value.title));
  const change = t.mock.fn((value) => ({ ...value, title: input.value }));
  const edits = [];
  for (const [i, character] of [...'weekend trip'].entries()) {
    input.value += character;
    edits.push(document.edit(change));
    assert.equal(document.value.title, 'weekend trip'.slice(0, i + 1));
    assert.ok(document.unsent > 0);
    node.store({ ...node.value, n: node.value.n + 1 });
    for (let ticks = 0; ticks < i * i; ticks++) await null; // each keystroke meets another step of a round
  }
  await Promise.all([...edits, document.whenSynced()]);
  assert.deepEqual([node.value, change.mock.callCount()], [{ n: 12, title: 'weekend trip' }, 12]);
});

test('close keeps the edits that are being stored', async (t) => {
  const { node, open } = setUp(t, { n: 0 });
  const document = await open();
  node.isReachable = false;
  const edits = [1, 2].map(() => document.edit((value) => value.n++));
  await document.close();
  assert.equal((await open()).value.n, 2);
  await Promise.all(edits);
});

test('an edit fails with the one on which it builds', async (t) => {
  const { clock, node, storage, open } = setUp(t, { n: 0 });
  const document = await open();
  let fail;
  t.mock.method(storage, 'setItem', () => new Promise((_, reject) => (fail = reject)), { times: 1 });
  const first = document.edit((value) => value.n++);
  await clock.advance(0);
  const later = [(value) => value.n++, () => {}].map((change) => document.edit(change));
  assert.deepEqual([document.value.n, document.unsent], [2, 2]);
  fail(new Error('full'));
  await Promise.all([first, ...later].map((edit) => assert.rejects(edit, /full/)));
  await document.whenSynced();
  assert.deepEqual([document.value.n, node.changes], [0, []]);
});

test('an edit that misses the copy fails', async (t) => {
  const { open } = setUp(t, { n: 0, title: 'Home', note: null, items: [{ done: false }] });
  const document = await open();
  const [item] = document.value.items;
  const wrongEdits = [
    () => (item.done = true),
    () => document.value.items.push(1),
    (value) => JSON.stringify({ ...value, n: 1 }),
  ];
  for (const edit of wrongEdits) await assert.rejects(document.edit(edit), TypeError);
  for (const edit of [(value) => (value.title = 'Home'), (value) => (value.note = null)]) await document.edit(edit);
  assert.equal(document.unsent, 0);
});

test('an edit leaves the digits of the other numbers alone', async (t) => {
  const { node, texts, open } = setUp(t);
  node.isReachable = false;
  const base = '{"price":0.98999999999999999111,"n":1}';
  texts.set(NAME, JSON.stringify({ version: 1, revision: 1, base, isEmpty: false, refused: [] }));
  await (await open()).edit((value) => value.n++);
  assert.equal(JSON.parse(texts.get(NAME)).waiting.value, '{"price":0.98999999999999999111,"n":2}');
});

test('edit fails while ten refusals wait, and none is dropped', async (t) => {
  const { node, open, set } = setUp(t, { n: 0 });
  const document = await open();
  node.faults.push(...Array(10).fill(refusal));
  for (let n = 1; n <= 10; n++) await set(document, n);
  await assert.rejects(set(document, 11), /10 refused edits .* operation_refused/);
  assert.deepEqual([document.value.n, document.refused.length], [0, 10]);
  await document.dismiss();
  await document.dismiss(); // with nothing left
  await set(document, 12);
  assert.equal(node.value.n, 12);
});

test('a wrong option cannot join the copies of users', async (t) => {
  const { texts, open } = setUp(t);
  t.mock.method(console, 'warn', () => {});
  for (const options of [{ user: { id: 1 } }, { user: Promise.resolve('ann') }, { user: () => 'ann' }, { userId: 1 }]) {
    await assert.rejects(open(options), TypeError);
  }
  for (const user of [7, { toString: () => 'ann' }]) await open({ user });
  assert.deepEqual([...texts.keys()], ['dynamo-offline/7/lists/k', 'dynamo-offline/ann/lists/k']);
});

test('users have separate copies, and forget stops all tabs of one', async (t) => {
  const { node, texts, open, set } = setUp(t);
  node.isReachable = false;
  const [ann, otherTab, bob] = [await open({ user: 'ann' }), await open({ user: 'ann' }), await open({ user: 'bob' })];
  await set(bob, 2);
  await Promise.all([new Promise(otherTab.subscribe), set(ann, 1)]);
  assert.deepEqual([otherTab.value.n, bob.value.n], [1, 2]);

  await Promise.all([assert.rejects(otherTab.whenSynced(), /deleted/), ann.forget()]);
  await assert.rejects(set(ann, 3), /closed/);
  await assert.rejects(set(otherTab, 3), /deleted/);
  assert.deepEqual([otherTab.value.n, texts.get('dynamo-offline/ann/lists/k')], [0, '']);
  assert.equal((await open({ user: 'bob' })).unsent, 1);
});

// Devices keep these bytes for any time. Never change them: add those of a new version.
const VERSION_1 = String.raw`{"version":1,"revision":7,"base":"{\"n\":1}","isEmpty":false,"refused":[{"idempotencyKey":"1-1-1/1","value":"{\"n\":10}","error":{"code":"operation_refused","detail":"operation_refused","status":422,"maybeStored":false}}],"etag":"\"0\"","sent":{"value":"{\"n\":2}","edits":1,"idempotencyKey":"1-1-1/2","ifAbsent":false,"attempts":1,"firstAttempt":1000000000000},"waiting":{"value":"{\"n\":5}","edits":1,"idempotencyKey":"1-1-1/3"}}`;

test('the stored form has these bytes', async (t) => {
  t.mock.method(crypto, 'getRandomValues', (array) => array.fill(1));
  const { node, texts, open, set } = setUp(t, { n: 1 });
  const document = await open();
  node.faults.push(refusal, loseResponse);
  for (const n of [10, 2, 5]) await set(document, n);
  const withBase = VERSION_1.replace('"1-1-1/1",', String.raw`"1-1-1/1","base":"{\"n\":1}",`);
  assert.deepEqual([...texts], [[NAME, withBase]]);
});

test('a copy of version 1 opens, and one of an unknown version is left alone', async (t) => {
  const { node, texts, open } = setUp(t, { n: 2 });
  node.receipts.set('1-1-1/2', { n: 2 });
  texts.set(NAME, VERSION_1);
  const restored = await open();
  await restored.whenSynced();
  assert.deepEqual([node.value.n, refusedOf(restored)], [5, [[10, 'operation_refused', false]]]);

  texts.set(NAME, '{"version":4}');
  await assert.rejects(open(), /has the format 4/);
  await assert.rejects(restored.dismiss(), /has the format 4/);
  assert.equal(texts.get(NAME), '{"version":4}');
});
