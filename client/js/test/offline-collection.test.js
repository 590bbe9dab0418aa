// OfflineCollection, step by step. offline.test.js has the protocol of one document, which a collection shares.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { OfflineCollection, OfflineDocument } from 'dynamo-client/offline';
import { replace, VirtualClock } from './simulation/clock.js';
import { DocumentNode, failure } from './simulation/documents.js';

const MINUTE = 60000;
const DAY = 24 * 60 * MINUTE;

const noRoute = () => Promise.reject(new TypeError('Failed to fetch'));
const isWrite = ({ op }) => op !== 'get';
const found = (entry) => ({ status: 200, ...entry, value_base64: btoa(entry.text) });
const increment = (value) => value.n++;
const numbers = ({ values }) => Object.fromEntries([...values].map(([key, { n }]) => [key, n]));
const refusedOf = ({ refused }) =>
  refused.map(({ key, value, error }) => [key, value?.n, error.code, error.maybeStored]);

/** Returns a device, and a node with the keys a/0, a/1 and so on. */
function setUp(t, count) {
  const opened = [];
  t.after(() => Promise.all(opened.map((offline) => offline.close())));
  const clock = new VirtualClock(t);
  const node = new DocumentNode();
  for (let i = 0; i < count; i++) node.store(`a/${i}`, { n: 0 });
  node.store('b/0', { n: 0 });
  replace(t, globalThis, 'fetch', node.fetch);
  const texts = new Map();
  const storage = {
    getItem: async (name) => texts.get(name),
    setItem: async (name, text) => texts.set(name, text),
    removeItem: async (name) => texts.delete(name),
    getAllKeys: async () => [...texts.keys()],
  };
  const opener =
    (Class) =>
    async (selection = 'a/', options = {}) => {
      const client = new Client({ endpoints: ['http://127.0.0.1:1'], timeoutMs: 10 * MINUTE, retryTimeoutMs: 0 });
      const offline = await Class.open(client, 'orders', selection, { storage, ...options });
      opened.push(offline);
      await clock.advance(0);
      return offline;
    };
  const open = opener(OfflineCollection);
  /** Returns a collection that has all documents, and is offline. */
  const openOffline = async () => {
    await (await open()).close();
    node.isReachable = false;
    return open();
  };
  const reconnect = (offline) => {
    node.isReachable = true;
    return offline.whenSynced();
  };
  return { clock, node, texts, storage, open, openDocument: opener(OfflineDocument), openOffline, reconnect };
}

test('a collection loads in batches, follows the store, and is silent when idle', async (t) => {
  const { clock, node, open } = setUp(t, 1200);
  const orders = await open();
  assert.deepEqual([orders.values.size, orders.loaded, orders.error], [1200, true, undefined]);
  assert.ok(node.requests.length <= 5, `${node.requests.length} requests`);

  const before = orders.values;
  node.requests.length = 0;
  await clock.advance(60 * MINUTE);
  assert.deepEqual(node.requests, []);
  assert.equal(orders.values, before);

  node.store('a/1', { n: 7 }, { inexact: 'no-context' });
  node.store('a/2', null);
  node.store('a/00', { n: 8 });
  await clock.advance(0);
  assert.deepEqual([...orders.values.keys()].slice(0, 3), ['a/0', 'a/00', 'a/1']);
  assert.deepEqual([orders.values.get('a/1'), orders.values.has('a/2')], [{ n: 7 }, false]);
  assert.deepEqual(orders.marks, new Map([['a/1', 'no-context']]));
  assert.equal(orders.values.get('a/0'), before.get('a/0'));
  assert.deepEqual([before.size, before.get('a/1')], [1200, { n: 0 }]);
  assert.throws(() => orders.values.delete('a/0'), /read-only/);
});

test('an empty collection differs from one that was never loaded', async (t) => {
  const { node, open, reconnect } = setUp(t, 0);
  node.isReachable = false;
  const orders = await open();
  assert.deepEqual([orders.loaded, orders.error.code], [false, 'unreachable']);
  await reconnect(orders);
  assert.deepEqual([orders.loaded, orders.values.size, orders.error], [true, 0, undefined]);
  await orders.close();
  node.isReachable = false;
  assert.equal((await open()).loaded, true);
});

test('a listing that may lack keys is marked until another is complete', async (t) => {
  const { node, open } = setUp(t, 1);
  node.snapshotMark = 'partial';
  await (await open()).close();
  node.isReachable = false;
  const offline = await open();
  assert.equal(offline.inexact, 'partial');
  await offline.close();
  Object.assign(node, { isReachable: true, snapshotMark: undefined });
  assert.equal((await open()).inexact, undefined);
});

test('opening costs only what has changed, also after offline edits', async (t) => {
  const { node, open, openOffline } = setUp(t, 1000);
  const offline = await openOffline();
  await offline.edit('a/new', () => ({ n: 1 }));
  await offline.delete('a/999');
  await offline.close();
  for (let i = 0; i < 10; i++) node.store(`a/${i}`, i < 5 ? null : { n: 1 });
  Object.assign(node, { isReachable: true, requests: [], changeEvents: 0 });
  const orders = await open();
  await orders.whenSynced();
  assert.deepEqual([orders.values.size, orders.values.get('a/9').n], [995, 1]);
  assert.ok(node.changeEvents <= 15, `${node.changeEvents} events`);
  assert.ok(node.requests.flatMap(({ lines }) => lines).length <= 20);
});

test('after a reset, the snapshot finds what is new, changed and gone', async (t) => {
  const { node, open } = setUp(t, 3);
  await (await open()).close();
  node.store('a/0', null);
  node.store('a/1', { n: 1 });
  node.store('a/3', { n: 3 });
  Object.assign(node, { oldestCursor: 7, requests: [] });
  const orders = await open();
  await orders.whenSynced();
  assert.deepEqual([numbers(orders), orders.error], [{ 'a/1': 1, 'a/2': 0, 'a/3': 3 }, undefined]);
  assert.ok(!node.requests.some(({ lines }) => lines.some(({ key }) => key === 'a/2')));
});

test('the stored cursor follows the copy, so that a store that goes back resets it', async (t) => {
  const { clock, node, texts, open } = setUp(t, 1);
  const orders = await open();
  const cursor = () => JSON.parse(texts.get('+dynamo-offline//orders/a%2F')).position.cursor;
  for (const [wait, want] of [
    [() => orders.whenSynced(), 'c3'],
    [() => clock.advance(15000), 'c4'],
  ]) {
    node.store('a/0', { n: 1 });
    await clock.advance(0);
    await wait();
    await clock.advance(0);
    assert.equal(cursor(), want);
  }
});

test('a stored cursor never hides a document that could not be read', async (t) => {
  const { clock, node, open } = setUp(t, 3);
  const first = await open();
  node.onLine = ({ key }, serve) => (key === 'a/0' || key === 'a/9' ? failure(503, 'quorum_unmet') : serve());
  for (const key of ['a/0', 'a/1', 'a/9']) node.store(key, { n: 1 });
  await clock.advance(10 * MINUTE);
  assert.deepEqual([numbers(first), first.error.code], [{ 'a/0': 0, 'a/1': 1, 'a/2': 0 }, 'quorum_unmet']);
  await first.close();
  Object.assign(node, { onLine: (_, serve) => serve(), changeEvents: 0 });
  assert.deepEqual([numbers(await open()), node.changeEvents], [{ 'a/0': 1, 'a/1': 1, 'a/2': 0, 'a/9': 1 }, 0]);
});

test('a device that stops after any write to its storage loses and repeats nothing', async (t) => {
  const { clock, node, texts, storage, open, openOffline } = setUp(t, 4);
  for (let writes = 0, hasStopped = true; hasStopped; writes++) {
    Object.assign(node, { isReachable: true });
    for (let i = 0; i < 4; i++) node.store(`a/${i}`, { n: 0 });
    for (const key of ['a/mine', 'a/theirs']) node.store(key, null);
    texts.clear();
    const offline = await openOffline();
    await Promise.all([
      offline.edit('a/0', increment),
      offline.delete('a/1'),
      offline.edit('a/mine', () => ({ n: 1 })),
    ]);
    await offline.close();
    node.isReachable = true;
    node.store('a/2', null);
    node.store('a/3', { n: 3 });
    node.store('a/theirs', { n: 4 });

    let left = writes;
    const limited = (write) => (name, text) => (left-- > 0 ? write(name, text) : Promise.reject(new Error('off')));
    const { setItem, removeItem } = storage;
    const stopping = await open('a/', {
      storage: { ...storage, setItem: limited(setItem), removeItem: limited(removeItem) },
    });
    await clock.advance(2 * MINUTE);
    await stopping.close();
    hasStopped = left < 0;

    const orders = await open();
    await orders.whenSynced();
    assert.deepEqual([numbers(orders), orders.refused], [{ 'a/0': 1, 'a/3': 3, 'a/mine': 1, 'a/theirs': 4 }, []]);
    await orders.close();
  }
});

test('edits, creations and deletes share batches, and count once if a response is lost', async (t) => {
  const { clock, node, texts, openOffline } = setUp(t, 60);
  const orders = await openOffline();
  for (let i = 0; i < 30; i++) {
    await orders.edit(`a/${i}`, increment);
    await orders.delete(`a/${30 + i}`);
    await orders.edit(`a/${60 + i}`, () => ({ n: 1 }));
  }
  assert.deepEqual([orders.unsent, orders.values.size], [90, 60]);
  let writes = 0;
  node.onRequest = (lines, serve) => (lines.some(isWrite) && ++writes === 3 ? noRoute(serve()) : serve());
  node.isReachable = true;
  await clock.advance(2 * MINUTE);
  assert.ok(writes <= 8, `${writes} requests`);
  assert.deepEqual([orders.unsent, orders.refused, orders.error], [0, [], undefined]);
  assert.deepEqual([orders.values.size, new Set(Object.values(numbers(orders)))], [60, new Set([1])]);
  assert.equal(texts.size, 61, 'a deleted document leaves nothing on the device');
});

test('an old retry does not make the other changes of its round too late', async (t) => {
  const { clock, node, open, reconnect } = setUp(t, 3);
  const first = await open();
  node.onRequest = (lines, serve) => (lines.some(isWrite) ? noRoute() : serve());
  await first.edit('a/0', increment);
  await clock.advance(0);
  await first.close();
  await clock.advance(0);
  clock.now += 2 * DAY;
  const orders = await open();
  await Promise.all([orders.edit('a/1', increment), orders.edit('a/2', increment)]);
  await clock.advance(0);
  node.onRequest = (_, serve) => serve();
  await reconnect(orders);
  assert.deepEqual(numbers(orders), { 'a/0': 0, 'a/1': 1, 'a/2': 1 });
  assert.deepEqual(refusedOf(orders), [['a/0', 1, 'retry_too_late', true]]);
});

test('a document that is deleted just before its edit arrives stays deleted', async (t) => {
  const { node, open, openDocument } = setUp(t, 3);
  const [orders, document, cart] = [
    await open('a/0'),
    await openDocument('a/1'),
    await openDocument('a/2', { empty: { n: 0 } }),
  ];
  node.onLine = (line, serve) => {
    if (isWrite(line)) node.store(line.key, null);
    return serve();
  };
  await Promise.all([orders.edit('a/0', increment), document.edit(increment), cart.edit(increment)]);
  await Promise.all([orders, document, cart].map((offline) => offline.whenSynced()));
  assert.deepEqual([orders.values.size, refusedOf(orders)], [0, [['a/0', 1, 'precondition_failed', false]]]);
  assert.deepEqual([document.value, refusedOf(document)], [null, [['a/1', 1, 'precondition_failed', false]]]);
  assert.deepEqual([cart.value, cart.refused], [{ n: 1 }, []]);
});

test('the edit of a collection keeps its guard if a document with `empty` sends it', async (t) => {
  const { node, openDocument, openOffline } = setUp(t, 1);
  const orders = await openOffline();
  await orders.edit('a/0', increment);
  await orders.close();
  node.store('a/0', null);
  node.isReachable = true;
  const document = await openDocument('a/0', { empty: { n: 0 } });
  assert.deepEqual([node.value('a/0'), document.refused.length], [null, 1]);
});

for (const [name, arrange] of Object.entries({
  'already has a value': (node) => node.store('a/0', { n: 5 }),
  'gets a value just before the creation arrives': (node) => {
    node.onLine = (line, serve) => {
      if (isWrite(line) && !node.value('a/0')) node.store('a/0', { n: 5 });
      return serve();
    };
  },
})) {
  test(`a creation from before loaded is refused with its later edits if the key ${name}`, async (t) => {
    const { node, open, reconnect } = setUp(t, 0);
    node.isReachable = false;
    const first = await open();
    for (const key of ['a/0', 'a/1']) await first.edit(key, (old) => old ?? { n: 100 });
    for (const key of ['a/0', 'a/1']) await first.edit(key, increment);
    await first.close();
    arrange(node);
    const orders = await open();
    await reconnect(orders);
    assert.deepEqual(numbers(orders), { 'a/0': 5, 'a/1': 101 });
    assert.deepEqual(refusedOf(orders), [['a/0', 101, 'precondition_failed', false]]);
  });
}

test('a creation from after loaded is merged with that of another client', async (t) => {
  const { node, openOffline, reconnect } = setUp(t, 0);
  const orders = await openOffline();
  await orders.edit('a/0', () => ({ n: 1 }));
  node.store('a/0', { n: 5 });
  await reconnect(orders);
  assert.deepEqual([numbers(orders), orders.refused], [{ 'a/0': 6 }, []]);
});

test('a delete is refused if the store has changes that the device has not seen', async (t) => {
  const { node, openOffline, reconnect } = setUp(t, 4);
  const orders = await openOffline();
  for (const key of ['a/0', 'a/1', 'a/2', 'a/3', 'a/unseen']) await orders.delete(key);
  node.store('a/0', { n: 1 });
  node.store('a/unseen', { n: 2 });
  node.store('a/1', null);
  node.onLine = (line, serve) => {
    if (line.op === 'delete' && line.key === 'a/2') node.store('a/2', { n: 3 });
    return serve();
  };
  await reconnect(orders);
  assert.deepEqual(numbers(orders), { 'a/0': 1, 'a/2': 3, 'a/unseen': 2 });
  assert.deepEqual(orders.refused.map(({ key, value }) => `${key} ${value}`).sort(), [
    'a/0 null',
    'a/2 null',
    'a/unseen null',
  ]);
});

test('a document that is deleted and created again has only its new value', async (t) => {
  const { node, texts, openOffline, reconnect } = setUp(t, 0);
  node.store('a/0', { n: 5, title: 'old' });
  const orders = await openOffline();
  const stored = () => texts.get('dynamo-offline//orders/a%2F0');
  for (let n = 1; n <= 100; n++) {
    await orders.delete('a/0');
    await orders.edit('a/0', () => ({ n }));
  }
  assert.ok(stored().length < 500);
  assert.equal(JSON.parse(stored()).version, 2);
  await reconnect(orders);
  assert.deepEqual([node.value('a/0'), orders.refused, JSON.parse(stored()).version], [{ n: 100 }, [], 1]);
});

test('a delete and a creation stay apart if the program awaits neither', async (t) => {
  const { node, openOffline, reconnect } = setUp(t, 0);
  for (const key of ['a/changed', 'a/deleted', 'a/same']) node.store(key, { n: 5 });
  const orders = await openOffline();
  const replaceTwice = (key) => [1, 2].flatMap((n) => [orders.delete(key), orders.edit(key, () => ({ n }))]);
  const calls = [...orders.values.keys()].flatMap(replaceTwice);
  assert.deepEqual([numbers(orders), orders.unsent], [{ 'a/changed': 2, 'a/deleted': 2, 'a/same': 2 }, 12]);
  await Promise.all(calls);
  node.store('a/changed', { n: 1 });
  node.store('a/deleted', null);
  await reconnect(orders);
  assert.deepEqual(numbers(orders), { 'a/changed': 1, 'a/deleted': 2, 'a/same': 2 });
  assert.deepEqual(refusedOf(orders), [
    ['a/changed', undefined, 'precondition_failed', false],
    ['a/changed', 2, 'precondition_failed', false],
  ]);
});

for (const [name, run] of Object.entries({
  'that the device has stored': async (orders) => {
    await orders.edit('a/0', increment);
    await orders.delete('a/0');
  },
  'of the same moment': (orders) => Promise.all([orders.edit('a/0', increment), orders.delete('a/0')]),
  'that the store has refused': async (orders, node) => {
    node.onLine = (line, serve) => {
      if (line.op !== 'update') return serve();
      orders.delete('a/0');
      return failure(422, 'value_refused');
    };
    await orders.edit('a/0', increment);
  },
})) {
  test(`a refused delete does not hide an edit ${name}`, async (t) => {
    const { node, openOffline, reconnect } = setUp(t, 1);
    const orders = await openOffline();
    await run(orders, node);
    node.store('a/0', { n: 7 });
    await reconnect(orders);
    assert.deepEqual([numbers(orders), orders.refused.map(({ value }) => value)], [{ 'a/0': 7 }, [{ n: 1 }, null]]);
    await orders.dismiss();
    assert.deepEqual(orders.refused, []);
  });
}

test('a document that is not JSON is reported, and holds up nothing', async (t) => {
  const { clock, node, open } = setUp(t, 2);
  node.store('a/photo', 'GIF89a');
  const orders = await open();
  await orders.edit('a/0', increment);
  await assert.rejects(orders.whenSynced(), /cannot show the document a\/photo/);
  assert.deepEqual([numbers(orders), orders.loaded, orders.unsent], [{ 'a/0': 1, 'a/1': 0 }, true, 0]);
  node.requests.length = 0;
  await clock.advance(60 * MINUTE);
  assert.deepEqual(node.requests, []);
  await orders.close();

  const again = await open();
  assert.match(again.error.message, /a\/photo/);
  node.store('a/photo', null);
  await again.whenSynced();
  assert.equal(again.error, undefined);
});

test('a document whose edit keeps failing holds up no other', async (t) => {
  const { clock, node, open } = setUp(t, 2);
  const orders = await open();
  node.onLine = (line, serve) => (isWrite(line) && line.key === 'a/0' ? failure(507, 'disk_full') : serve());
  await orders.edit('a/0', increment);
  await clock.advance(10 * MINUTE);
  await orders.edit('a/1', increment);
  await clock.advance(0);
  assert.deepEqual([node.value('a/1').n, orders.unsent, orders.error.code], [1, 1, 'disk_full']);
});

test('a change that is too large for a batch gets a request of its own', async (t) => {
  const { node, open } = setUp(t, 2);
  const orders = await open();
  const { fetch } = node;
  globalThis.fetch = (url, init) => (init.body?.length > 3000 ? new Response('', { status: 413 }) : fetch(url, init));
  await Promise.all([orders.edit('a/0', increment), orders.edit('a/1', () => ({ n: 1, text: 'x'.repeat(2000) }))]);
  await orders.whenSynced();
  assert.deepEqual([node.value('a/0').n, node.value('a/1').n, orders.refused], [1, 1, []]);
});

test('a value that has expired is gone before its event arrives', async (t) => {
  const { clock, node, open } = setUp(t, 1);
  node.store('a/1', { n: 1 }, { expires: new Date(clock.now + MINUTE).toISOString() });
  const orders = await open();
  await clock.advance(2 * MINUTE);
  await orders.whenSynced();
  assert.deepEqual(numbers(orders), { 'a/0': 0 });
});

for (const [kind, open, shown] of [
  ['collection', (device) => device.open(), ({ values }) => values.get('a/0')?.n],
  ['document', (device) => device.openDocument('a/0'), ({ value }) => value?.n],
]) {
  for (const aheadMs of [0, 5000]) {
    test(`a ${kind} drops a value at its deadline, if the device's clock is ${aheadMs} ms ahead`, async (t) => {
      const device = setUp(t, 0);
      const { clock, node } = device;
      const expires = new Date(clock.now + 40 * DAY).toISOString();
      node.store('a/0', { n: 1 }, { expires });
      const isEarly = () => clock.now < Date.parse(expires) + aheadMs;
      node.onLine = (_, serve) => (isEarly() ? found(node.entries.get('a/0')) : serve());
      const offline = await open(device);
      clock.sleep(40 * DAY - 2 * MINUTE);
      node.requests.length = 0;
      await clock.advance(2 * MINUTE - 1);
      assert.deepEqual([shown(offline), node.requests.filter(({ lines }) => lines.length > 0)], [1, []]);
      await clock.advance(1 + 2 * aheadMs);
      assert.equal(shown(offline), undefined);
    });
  }

  /** Returns an open copy that has read the old value after the event of a new one, and the function that ends that. */
  const readTooEarly = async (device, value) => {
    const { clock, node } = device;
    const [offline, old] = [await open(device), node.entries.get('a/0')];
    node.onLine = () => found(old);
    node.store('a/0', value);
    await clock.advance(0);
    assert.equal(shown(offline), 0);
    return [offline, () => (node.onLine = (_, serve) => serve())];
  };

  for (const value of [{ n: 1 }, null]) {
    test(`a ${kind} reads until it finds the state of its latest event, ${JSON.stringify(value)}`, async (t) => {
      const device = setUp(t, 1);
      const { clock, node } = device;
      const [offline, replicate] = await readTooEarly(device, value);
      node.requests.length = 0;
      await clock.advance(10 * MINUTE);
      assert.ok(node.requests.length <= 10, `${node.requests.length} requests`);
      replicate();
      await clock.advance(10 * MINUTE);
      node.requests.length = 0;
      await clock.advance(60 * MINUTE);
      assert.deepEqual([shown(offline), node.requests], [value?.n, []]);
    });
  }

  test(`a ${kind} finds that state in whenSynced, and after a reload`, async (t) => {
    const device = setUp(t, 1);
    const [offline, replicate] = await readTooEarly(device, { n: 1 });
    await offline.whenSynced(); // no majority has the write
    replicate();
    await offline.whenSynced();
    assert.equal(shown(offline), 1);

    device.node.store('a/0', { n: 0 });
    await offline.close();
    const [closed, replicateAgain] = await readTooEarly(device, { n: 2 });
    await device.clock.advance(10 * MINUTE);
    await closed.close();
    replicateAgain();
    assert.equal(shown(await open(device)), 2);
  });
}

test('whenSynced does not take a read for current that began before it, and has missed an event', async (t) => {
  const { clock, node, open } = setUp(t, 1);
  const [orders, old] = [await open(), node.entries.get('a/0')];
  node.onRequest = (_, serve) => {
    const response = serve();
    return new Promise((resolve) => setTimeout(() => resolve(response), 100));
  };
  node.onLine = t.mock.fn(
    (_, serve) => serve(),
    () => found(old),
    { times: 1 },
  );
  node.store('a/0', { n: 1 });
  await clock.advance(0);
  const [shown] = await Promise.all([orders.whenSynced().then(() => numbers(orders)), clock.advance(MINUTE)]);
  assert.deepEqual(shown, { 'a/0': 1 });
});

test('whenSynced ends although the store keeps changing', async (t) => {
  const { node, open } = setUp(t, 1);
  const orders = await open();
  let changes = 0;
  node.onRequest = (_, serve) => {
    const response = serve();
    if (++changes < 1000) node.store('a/0', { n: changes });
    return response;
  };
  node.store('a/0', { n: 0 });
  await orders.whenSynced();
  assert.ok(changes < 1000);
});

test('a document and a collection share the edits of a key', async (t) => {
  const { node, openDocument, openOffline, reconnect } = setUp(t, 1);
  const orders = await openOffline();
  const document = await openDocument('a/0');
  await document.edit(increment);
  await orders.edit('a/0', increment);
  assert.deepEqual([document.value.n, orders.values.get('a/0').n], [2, 2]);
  await Promise.all([document.edit(increment), orders.edit('a/0', increment)]);
  await reconnect(orders);
  await document.whenSynced();
  assert.deepEqual([node.value('a/0').n, document.value.n], [4, 4]);

  await orders.delete('a/0');
  await orders.whenSynced();
  await document.whenSynced();
  assert.deepEqual([document.value, document.error], [null, undefined]);
});

test('a collection gets a document back that was forgotten on its own', async (t) => {
  const { open, openDocument } = setUp(t, 2);
  await (await open()).close();
  await (await openDocument('a/0')).forget();
  const orders = await open();
  assert.equal(orders.values.size, 2);

  const returned = new Promise((resolve) => {
    let wasGone = false;
    orders.subscribe(() => {
      if (!orders.values.has('a/1')) wasGone = true;
      else if (wasGone) resolve();
    });
  });
  await (await openDocument('a/1')).forget();
  await returned;
});

test('forget stops everything within the prefix, in all tabs, and nothing else', async (t) => {
  const { texts, storage, open, openDocument } = setUp(t, 2);
  const otherTab = { storage: { ...storage } };
  const stopped = [await open('a/', otherTab), await open('a/1', otherTab), await openDocument('a/0', otherTab)];
  const [orders, kept] = [await open(), await open('b/')];
  const errors = stopped.map(
    (offline) => new Promise((resolve) => offline.subscribe(() => offline.error && resolve())),
  );
  await orders.forget();
  await Promise.all(errors);
  await assert.rejects(stopped[0].delete('a/0'), /deleted/);
  assert.deepEqual([orders.values.size, orders.loaded, stopped[0].values.size, kept.error], [0, false, 0, undefined]);
  assert.deepEqual([...texts.keys()].sort(), ['+dynamo-offline//orders/b%2F', 'dynamo-offline//orders/b%2F0']);
});

test('an edit touches only its own document', async (t) => {
  const { storage, openOffline } = setUp(t, 100);
  const orders = await openOffline();
  const reads = t.mock.method(storage, 'getItem');
  const writes = t.mock.method(storage, 'setItem');
  await orders.edit('a/5', increment);
  assert.deepEqual([reads.mock.callCount(), writes.mock.callCount()], [2, 1]);
});

/** Sells with the collections a/ and b/: it creates a document, and counts in one of each. */
const sell = (a, b, name) =>
  OfflineCollection.editTogether([
    [a, `a/${name}`, () => ({ n: 1 })],
    [a, 'a/0', increment],
    [b, 'b/0', increment],
  ]);
const books = (a, b) => [a.values.size - 1, a.values.get('a/0').n, b.values.get('b/0').n];

/** Returns the collections a/ and b/, which have different locks, and are offline. */
async function openTill({ node, open }, options) {
  const openBoth = async () => [await open('a/', options), await open('b/', { user: 'bob', ...options })];
  if (node.isReachable) for (const offline of await openBoth()) await offline.close();
  node.isReachable = false;
  return openBoth();
}

test('edits together show at once and whole, and keep their order among other edits', async (t) => {
  const device = setUp(t, 1);
  const [a, b] = await openTill(device);
  const seen = new Set();
  for (const offline of [a, b]) offline.subscribe(() => seen.add(books(a, b).join()));
  const sales = [];
  for (let i = 1; i <= 20; i++) {
    sales.push(sell(a, b, i));
    assert.deepEqual(books(a, b), [i, i, i]);
    for (let ticks = 0; ticks < i * i; ticks++) await null; // each sale meets another step of a transaction
  }
  await Promise.all(sales);
  for (const text of seen) assert.equal(new Set(text.split(',')).size, 1, `a listener has seen ${text}`);

  const double = (value) => (value.n *= 2);
  const twice = [b, 'b/0', double];
  await Promise.all([
    b.edit('b/0', increment),
    OfflineCollection.editTogether([twice, twice]),
    b.edit('b/0', increment),
  ]);
  await Promise.all([a, b].map(device.reconnect));
  assert.deepEqual([books(a, b), device.node.value('b/0').n], [[20, 20, 85], 85]);
});

for (const [name, fault] of Object.entries({
  ends: () => new Promise(() => {}),
  'fails from then on': () => Promise.reject(new Error('off')),
  'fails once': (isFirst, write) => (isFirst ? Promise.reject(new Error('off')) : write()),
})) {
  test(`edits together are stored all or none if the device ${name} at any write`, async (t) => {
    for (let writes = 0, hasFailed = true; hasFailed; writes++) {
      await t.test(`after ${writes} writes`, async (t) => {
        const device = setUp(t, 1);
        const { clock, node, texts, storage } = device;
        let left = Infinity;
        let end;
        const ended = new Promise((resolve) => (end = resolve));
        const limited = (write) => (name, text) =>
          left-- > 0 ? write(name, text) : Promise.race([fault(left === -1, () => write(name, text)), ended]);
        const failing = { ...storage, setItem: limited(storage.setItem), removeItem: limited(storage.removeItem) };
        const [a, b] = await openTill(device, { storage: failing });
        await sell(a, b, 'first');
        await clock.advance(0);
        left = writes;
        let outcome;
        sell(a, b, 'second').then(
          () => (outcome = 2),
          () => (outcome = 1),
        );
        await clock.advance(MINUTE);
        hasFailed = outcome !== 2;
        if (outcome) assert.deepEqual(books(a, b), [outcome, outcome, outcome]);

        const restarted = await openTill(device, { storage: { ...storage } });
        const sales = outcome ?? 1;
        assert.deepEqual(books(...restarted), [sales, sales, sales]);
        await Promise.all(restarted.map(device.reconnect));
        assert.deepEqual([node.value('a/0').n, node.value('b/0').n, texts.size], [sales, sales, 4 + sales]);
        end();
      });
    }
  });
}

test('edits together fail with an edit on which one builds, and take those along that build on them', async (t) => {
  const device = setUp(t, 3);
  const [a, b] = await openTill(device);
  let fail;
  t.mock.method(device.storage, 'setItem', () => new Promise((_, reject) => (fail = reject)), { times: 1 });
  const edits = [a.edit('a/0', increment)];
  await device.clock.advance(0);
  const unchanged = [a, 'a/0', () => {}];
  edits.push(OfflineCollection.editTogether([unchanged, [b, 'b/0', increment]]), b.edit('b/0', increment));
  fail(new Error('full'));
  await Promise.all(edits.map((edit) => assert.rejects(edit, /full/)));
  assert.deepEqual([books(a, b), a.unsent, b.unsent], [[2, 0, 0], 0, 0]);
  await sell(a, b, 'next');
  assert.deepEqual(books(...(await openTill(device))), [3, 1, 1]);
});

test('two collections can edit the same document together', async (t) => {
  const { node, open, openOffline, reconnect } = setUp(t, 1);
  const both = [await openOffline(), await open('a/0')];
  await reconnect(both[1]);
  await OfflineCollection.editTogether(both.map((offline) => [offline, 'a/0', increment]));
  await Promise.all(both.map(reconnect));
  assert.deepEqual([node.value('a/0').n, both.map(numbers)], [2, [{ 'a/0': 2 }, { 'a/0': 2 }]]);
});

test('a document moves to an archive whole or not at all, if the device ends at any write', async (t) => {
  for (let writes = 0, isMoved = false; !isMoved; writes++) {
    await t.test(`after ${writes} writes`, async (t) => {
      const device = setUp(t, 1);
      const { clock, node, storage } = device;
      let left = Infinity;
      let end;
      const ended = new Promise((resolve) => (end = resolve));
      const limited = (write) => (name, text) => (left-- > 0 ? write(name, text) : ended);
      const ending = { ...storage, setItem: limited(storage.setItem), removeItem: limited(storage.removeItem) };
      const [a, b] = await openTill(device, { storage: ending });
      await clock.advance(0);
      left = writes;
      const order = a.values.get('a/0');
      OfflineCollection.editTogether([
        [a, 'a/0', null],
        [b, 'b/old', () => order],
      ]).then(() => (isMoved = true));
      assert.deepEqual([a.values.get('a/0'), b.values.get('b/old')], [undefined, order]);
      await clock.advance(MINUTE);

      const want = isMoved ? [null, order] : [order, null];
      const [c, d] = await openTill(device, { storage: { ...storage } });
      assert.deepEqual([c.values.get('a/0') ?? null, d.values.get('b/old') ?? null], want);
      await Promise.all([c, d].map(device.reconnect));
      assert.deepEqual([node.value('a/0'), node.value('b/old')], want);
      const wasMoved = isMoved;
      end();
      await clock.advance(0);
      isMoved = wasMoved;
    });
  }
});

test('edits and deletes of one document have the same result together as one by one', async (t) => {
  const steps = { edit: (value) => ({ n: (value?.n ?? 10) + 1 }), delete: null };
  const names = Object.keys(steps);
  const sequences = names.flatMap((a) => names.flatMap((b) => names.map((c) => [a, b, c])));
  const device = setUp(t, 2 * sequences.length);
  const orders = await device.openOffline();
  for (const [i, sequence] of sequences.entries()) {
    const [together, alone] = [`a/${2 * i}`, `a/${2 * i + 1}`];
    for (const key of [together, alone]) device.node.store(key, { n: 0, note: 'of another device' });
    await OfflineCollection.editTogether(sequence.map((name) => [orders, together, steps[name]]));
    for (const name of sequence) await (steps[name] ? orders.edit(alone, steps[name]) : orders.delete(alone));
  }
  const resultOf = (key) => [
    orders.values.get(key),
    device.node.value(key),
    orders.refused.filter((edit) => edit.key === key).map(({ base, value }) => [base, value]),
  ];
  const compare = () => {
    for (const [i, sequence] of sequences.entries()) {
      assert.deepEqual(resultOf(`a/${2 * i}`), resultOf(`a/${2 * i + 1}`), sequence.join());
    }
  };
  compare();
  await device.reconnect(orders);
  compare();
});

test('one wrong edit keeps the others from being made', async (t) => {
  const device = setUp(t, 1);
  const { storage, open, openDocument } = device;
  const [a, b] = await openTill(device);
  const [closed, loggedOut] = [await open('c/'), await open('d/', { user: 'eve' })];
  await closed.close();
  device.texts.delete('+dynamo-offline/eve/orders/d%2F');
  const create = () => ({ n: 1 });
  for (const [edit, message] of [
    [[b, 'b/0', () => assert.fail('no credit')], /no credit/],
    [[b, 'a/0', increment], /begins with "b\/"/],
    [[b, 'b/0'], /needs a function/],
    [[await openDocument('b/0'), 'b/0', increment], /of the form/],
    [[await open('b/', { storage: { ...storage } }), 'b/0', increment], /the same storage/],
    [[closed, 'c/0', create], /is closed/],
    [[loggedOut, 'd/0', create], /was deleted/],
  ]) {
    await assert.rejects(OfflineCollection.editTogether([[a, 'a/0', increment], edit]), message);
    assert.deepEqual([books(a, b), a.unsent], [[0, 0, 0], 0]);
  }
  await OfflineCollection.editTogether([]);
  assert.deepEqual(books(...(await openTill(device))), [0, 0, 0]);
});

test('a burst of edits calls a listener at once, and once more for the rest', async (t) => {
  const orders = await setUp(t, 100).openOffline();
  const seen = [];
  orders.subscribe(() => seen.push(orders.unsent));
  const edits = [...orders.values.keys()].map((key) => orders.edit(key, increment));
  assert.deepEqual(seen, [1]);
  await null;
  assert.deepEqual(seen, [1, 100]);
  await Promise.all(edits);
});

test('a collection checks its arguments', async (t) => {
  const { storage, open } = setUp(t, 1);
  const orders = await open();
  await assert.rejects(orders.edit('b/0', increment), /begins with "a\/"/);
  await assert.rejects(orders.edit('a/0'), /needs a function/);
  await assert.rejects(
    orders.edit('a/0', () => null),
    /not a text or null/,
  );
  await assert.rejects(open('a/', { storage: { ...storage, getAllKeys: undefined } }), /getAllKeys/);
  await assert.rejects(open({ prefix: 'a/' }), /must be a string/);
  assert.equal(orders.unsent, 0);
});

// Devices keep these bytes for any time. Never change them: add those of a new version.
const STORED = {
  '+dynamo-offline//orders/a%2F':
    '{"version":1,"id":"1-1-1","loaded":true,"position":{"cursor":"c2","unread":[],"digest":-2118485598}}',
  'dynamo-offline//orders/a%2F0': String.raw`{"version":2,"revision":3,"base":"{\"n\":0}","isEmpty":false,"refused":[],"isRemovable":true,"etag":"\"1\"","waiting":{"value":null,"edits":1,"idempotencyKey":"1-1-1/1","ifExists":true},"forks":[{"base":null,"isEmpty":true,"change":{"value":"{\"n\":2}","edits":1,"idempotencyKey":"1-1-1/2","ifExists":true},"isDependent":true}]}`,
};

test('the stored form has these bytes, and opens', async (t) => {
  t.mock.method(crypto, 'getRandomValues', (array) => array.fill(1));
  const { node, texts, open, openOffline, reconnect } = setUp(t, 1);
  const first = await openOffline();
  await first.delete('a/0');
  await first.edit('a/0', () => ({ n: 2 }));
  await first.close();
  assert.deepEqual(Object.fromEntries(texts), STORED);
  await reconnect(await open());
  assert.deepEqual(node.value('a/0'), { n: 2 });
});

test('editLatest of two tabs at one instant shows both edits offline, in order with edit', async (t) => {
  const { clock, node, storage, openDocument, reconnect } = setUp(t, 1);
  await (await openDocument('a/0')).close();
  node.isReachable = false;
  const tabs = [await openDocument('a/0'), await openDocument('a/0', { storage: { ...storage } })];
  await Promise.all(tabs.map((tab) => tab.editLatest(increment)));
  await Promise.all([tabs[1].edit((value) => (value.n *= 10)), tabs[1].editLatest(increment)]);
  await tabs[1].editLatest(() => {});
  await assert.rejects(
    tabs[1].editLatest(() => assert.fail('no credit')),
    /no credit/,
  );
  await clock.advance(0);
  assert.deepEqual([tabs[1].value, tabs[1].unsent], [{ n: 21 }, 4]);
  await Promise.all(tabs.map(reconnect));
  assert.deepEqual([node.value('a/0'), ...tabs.map(({ value }) => value)], Array(3).fill({ n: 21 }));
});
