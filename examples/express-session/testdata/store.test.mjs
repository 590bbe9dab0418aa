// Tests the store and its resolver under express-session. testStore provides the nodes, and injects faults on request.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer, request as forward } from 'node:http';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Client } from 'dynamo-client';
import express from 'express';
import session from 'express-session';
import { DynamoStore } from '../store.mjs';

const endpoints = process.env.DYNAMO_ENDPOINT.split(',');
const client = new Client({ endpoints, retryTimeoutMs: 60_000 });
const HOUR_MS = 3_600_000;
const handlers = [];

// The keyspace "shipped" has the rules as they are, and "sessions" also the collections of these tests.
const rules = readFileSync(new URL('../rules.yaml', import.meta.url), 'utf8');
await client.putKeyspace('shipped');
await client.uploadResolver('shipped', { rules });
await client.uploadResolver('sessions', { rules: rules.replace(/^# (cart|flash)\./gm, '$1.') });

async function startServer(options, keyspace = 'sessions') {
  const store = new DynamoStore(new Client({ retryTimeoutMs: 60_000, ...options }), keyspace);
  const cookie = { maxAge: HOUR_MS };
  const app = express().set('env', 'test');
  app.use(session({ store, cookie, secret: 'test', resave: false, saveUninitialized: false, rolling: true }));
  app.get('/:handler', async (request, response) => {
    await handlers[request.params.handler](request.session, request);
    response.json({ ...request.session, cookie: undefined });
  });
  const server = app.listen(0, '127.0.0.1').unref();
  await once(server, 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}

const oneForEachNode = await Promise.all(endpoints.map((endpoint) => startServer({ endpoints: [endpoint] })));
const call = (data, method) => promisify(data[method]).call(data);
const inject = async (fault) => assert.ok((await fetch(`${process.env.FAULTS}/${fault}`)).ok);

class Browser {
  cookie = '';
  servers = oneForEachNode;

  static async login(fields = { user: 'ann' }, servers = oneForEachNode) {
    const browser = Object.assign(new Browser(), { servers });
    await browser.visit((data) => {
      browser.id = data.id;
      Object.assign(data, structuredClone(fields));
    });
    return browser;
  }

  // Runs handler inside a request. Returns the session's fields, or the status of a failure.
  async visit(handler = () => {}, server = this.servers[handlers.length % this.servers.length]) {
    const response = await fetch(`${server}/${handlers.push(handler) - 1}`, { headers: { cookie: this.cookie } });
    this.cookie ||= response.headers.get('set-cookie')?.split(';')[0] ?? '';
    const body = await response.text();
    return response.ok ? JSON.parse(body) : response.status;
  }

  // Waits until a request has read the session. The returned function runs handler and ends that request.
  begin(handler, server) {
    return new Promise((resolve, reject) => {
      const result = this.visit(async (data) => {
        await new Promise((resume) => resolve(() => Promise.resolve(resume()).then(() => result)));
        await handler(data);
      }, server);
      result.then((status) => reject(new Error(`status ${status}`)), reject);
    });
  }

  // All requests read the session before any of them changes it.
  async inParallel(changes, meanwhile) {
    const ends = await Promise.all(changes.map((change) => this.begin(change)));
    await meanwhile?.();
    await Promise.all(ends.map((end) => end()));
  }

  // As inParallel, but each write is newer than the one before it.
  async inOrder(...changes) {
    const ends = await Promise.all(changes.map((change) => this.begin(change)));
    for (const end of ends) await end().then(() => sleep(5));
    return this.visit();
  }

  async leftMs() {
    return (await client.get('sessions', this.id)).expires - Date.now();
  }
}

const set = (fields) => (data) => Object.assign(data, fields);
const logout = (data) => call(data, 'destroy');

async function checkShopping(servers, meanwhile) {
  const browser = await Browser.login({ user: 'ann', coupon: 'x', cart: {}, flash: { info: ['old'] } });
  browser.servers = servers;
  const items = ['jam', 'milk', 'tea'];
  const additions = items.map((item) => (data) => {
    data.cart[item] = 1;
    data.flash.info.push(item);
  });
  const removals = [(data) => delete data.coupon, (data) => data.flash.info.shift()];
  await browser.inParallel([...additions, ...removals], meanwhile);
  assert.deepEqual(await browser.visit(), { user: 'ann', cart: { jam: 1, milk: 1, tea: 1 }, flash: { info: items } });
  await browser.inParallel([set({ a: 1 }), logout, set({ b: 1 })]);
  assert.deepEqual(await browser.visit(), {});
}

test('parallel requests keep all changes', async () => {
  for (let i = 0; i < 10; i++) await checkShopping(oneForEachNode);
});

test('a field that is not a collection is merged in one piece', async () => {
  // biome-ignore format: one case on each line
  for (const [base, older, newer] of [
    [{ id: 1, role: 'viewer' }, { id: 2, role: 'admin' }, { id: 3, role: 'viewer' }],
    [undefined, { a: 1 }, { constructor: 2 }],
    [{ id: 7 }, { id: 7, seen: 5 }, null],
    ['sent', undefined, 'paid'],
    [[52, 13], [48, 11], [50, 8]],
    [{ id: 7, seen: 1 }, { id: 7, seen: 2 }, undefined],
  ]) {
    const browser = await Browser.login({ user: 'ann', field: base });
    const { user, field } = await browser.inOrder(set({ field: older }), set({ field: newer }));
    assert.deepEqual([user, field], ['ann', newer]);
  }
});

test('the shipped rules take any cart and flash, and merge them in one piece', async () => {
  const servers = [await startServer({ endpoints }, 'shipped')];
  const shapes = [[], [{ sku: 'tea' }], 'Saved', { type: 'info', message: 'Saved' }, { items: ['jam'], total: 5 }];
  for (const shape of shapes) {
    const fields = { cart: shape, flash: shape };
    assert.deepEqual(await (await Browser.login(fields, servers)).visit(), fields);
  }
  const browser = await Browser.login({ cart: { items: ['tea'], total: 5 } }, servers);
  const [older, newer] = [{ cart: { items: ['tea', 'pot'], total: 45 } }, { cart: { items: ['jam'], total: 5 } }];
  assert.deepEqual(await browser.inOrder(set(older), set(newer)), newer);
});

test('destroy waits for the saves before it', async (t) => {
  const store = new DynamoStore(client, 'sessions');
  const run = (method, ...args) => promisify(store[method]).call(store, ...args);
  const create = client.create.bind(client);
  t.mock.method(client, 'create', (...args) => sleep(100).then(() => create(...args)));
  const generated = new session.Session({ sessionID: 'generated' }, { cookie: { path: '/' }, user: 'ann' });
  for (const [id, ...objects] of [
    ['generated', generated],
    ['two objects', { cookie: {}, user: 'ann' }, { cookie: {}, user: 'bob' }],
  ]) {
    await Promise.all([...objects.map((data) => run('set', id, data)), run('destroy', id)]);
    assert.equal(await run('get', id), null);
  }
});

test('a save or a renewal stores the session as it was at the call', async () => {
  const store = new DynamoStore(client, 'sessions');
  const run = (method, ...args) => promisify(store[method]).call(store, ...args);
  const data = { cookie: { path: '/' }, steps: [] };
  // Each call is followed by a change. The new deadline makes a renewal write.
  const storedAfter = async (...methods) => {
    const calls = methods.map((method) => {
      data.cookie.expires = new Date(Date.now() + 2 ** data.steps.length * HOUR_MS);
      const called = run(method, 'snapshot', data);
      data.steps.push(data.steps.length);
      return called;
    });
    await Promise.all(calls);
    return (await run('get', 'snapshot')).steps;
  };
  assert.deepEqual(await storedAfter('set'), []);
  assert.deepEqual(await storedAfter('set', 'set'), [0, 1]);
  assert.deepEqual(await storedAfter('touch'), [0, 1, 2]);
  assert.deepEqual(await storedAfter('touch', 'set'), [0, 1, 2, 3, 4]);
  await assert.rejects(run('set', 'snapshot', { ...data, count: 1n }), TypeError);
});

test('a session of 100 kB is merged', async () => {
  const line = (i) => ({ sku: `SKU-${10000 + i}`, name: `Product ${i}`, qty: 1, price: 4.5, tags: ['sale', 'new'] });
  const cart = Object.fromEntries(Array.from({ length: 1100 }, (_, i) => [`SKU-${10000 + i}`, line(i)]));
  assert.ok(JSON.stringify(cart).length > 100_000);
  const browser = await Browser.login({ user: 'ann', cart });
  const add = (name) => (data) => Object.assign(data.cart, { [name]: line(0) });
  assert.deepEqual((await browser.inOrder(add('a'), add('b'))).cart, { ...cart, a: line(0), b: line(0) });
  assert.deepEqual(await browser.visit(logout), {});
});

test('if the merge fails, the newest write wins and the next save ends the conflict', async () => {
  const servers = [await startServer({ endpoints }, 'unmerged')];
  for (const [next, want] of [
    [set({ c: 1 }), { user: 'ann', b: 1, c: 1 }],
    [logout, {}],
  ]) {
    const browser = await Browser.login({ user: 'ann' }, servers);
    assert.deepEqual(await browser.inOrder(set({ a: 1 }), set({ b: 1 })), { user: 'ann', b: 1 });
    assert.equal((await client.get('unmerged', browser.id)).siblings.length, 2);
    await browser.visit(next);
    assert.deepEqual(await browser.visit(), want);
    assert.equal((await client.get('unmerged', browser.id)).siblings.length, 0);
  }
});

test('a failed save does not affect the next one', async (t) => {
  let fault;
  const proxy = createServer((request, response) => {
    if (fault === 'request is lost') return request.socket.destroy();
    const { method, headers, url } = request;
    const relay = (reply) => {
      if (fault !== 'response is lost') return reply.pipe(response.writeHead(reply.statusCode, reply.headers));
      reply.destroy();
      request.socket.destroy();
    };
    request.pipe(forward(endpoints[1] + url, { method, headers }, relay));
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  t.after(() => proxy.close().closeAllConnections());
  const options = { endpoints: [`http://127.0.0.1:${proxy.address().port}`], retryTimeoutMs: 0, timeoutMs: 60_000 };
  const servers = [await startServer(options)];

  for (const kind of ['request is lost', 'response is lost']) {
    const browser = await Browser.login({ user: 'ann', draft: 'one' }, servers);
    let held; // as by a WebSocket
    await browser.visit((data) => {
      held = data;
    });
    const save = (fields) => call(Object.assign(held, fields), 'save');
    fault = kind;
    await assert.rejects(save({ draft: 'two' }));
    await assert.rejects(save({ draft: 'three' }));
    fault = undefined;
    await browser.visit(set({ theme: 'dark' }));
    await save({ draft: 'one', sent: 1 });
    assert.deepEqual(await browser.visit(), { user: 'ann', draft: 'one', sent: 1, theme: 'dark' });
  }
});

test('set creates or replaces a session, but does not undo a logout', async () => {
  const store = new DynamoStore(client, 'sessions');
  const run = (method, ...args) => promisify(store[method]).call(store, ...args);
  const cookie = { originalMaxAge: null };
  await run('touch', 'plain', { cookie, user: 'ann' });
  await run('destroy', 'plain');
  assert.equal(await run('get', 'plain'), null);

  await Promise.all([1, 2].map(() => run('set', 'plain', { cookie, user: 'ann', draft: 1 })));
  await run('set', 'plain', { cookie, user: 'bob' });
  await run('touch', 'plain', { cookie: { ...cookie, expires: new Date(Date.now() + HOUR_MS) } });
  const stored = await run('get', 'plain');
  assert.deepEqual({ ...stored, cookie }, { cookie, user: 'bob' });
  assert.ok((await client.get('sessions', 'plain')).expires - Date.now() < 2 * HOUR_MS);

  await run('set', 'other', stored);
  assert.deepEqual(await run('get', 'other'), stored);

  await run('destroy', 'plain');
  await run('set', 'plain', { ...stored });
  assert.equal(await run('get', 'plain'), null);
});

test('an object whose context has expired can still be saved', async (t) => {
  const store = new DynamoStore(client, 'sessions');
  const run = (method, ...args) => promisify(store[method]).call(store, ...args);
  const data = { cookie: { path: '/' }, user: 'ann' };
  await run('set', 'aged', data);
  const expired = Object.assign(new Error('the context has expired'), { code: 'stale_context' });
  t.mock.method(client, 'put', () => Promise.reject(expired), { times: 1 });
  await run('set', 'aged', Object.assign(data, { user: 'bob' }));
  assert.deepEqual(await run('get', 'aged'), data);
});

test('the fields that a delete without a condition leaves are no session', async () => {
  const browser = await Browser.login({ user: { id: 7 } });
  const { context } = await client.get('sessions', browser.id);
  await browser.visit(set({ user: { id: 7, seen: 1 } }));
  await client.delete('sessions', browser.id, { context });
  assert.ok((await client.get('sessions', browser.id)).found);
  assert.deepEqual(await browser.visit(), {});
});

test('a request that saves twice keeps the changes of others', async () => {
  const browser = await Browser.login();
  const end = await browser.begin(async (data) => {
    data.draft = 1;
    data.save();
    await sleep(0);
    delete data.draft;
    data.sent = 1;
  });
  await browser.visit(set({ theme: 'dark' }));
  await end();
  assert.deepEqual(await browser.visit(), { user: 'ann', sent: 1, theme: 'dark' });
});

test('a slow request does not bring back a session that has ended', async () => {
  for (const endSession of [
    logout,
    (data) => call(data, 'regenerate'),
    (data) => client.delete('sessions', data.id),
    (data) => Object.assign(data.cookie, { maxAge: 0 }),
    (data) => Object.assign(data.cookie, { maxAge: -1000 }),
  ]) {
    const browser = await Browser.login();
    const end = await browser.begin((data) => call(Object.assign(data, { theme: 'dark' }), 'save'));
    await browser.visit(endSession);
    while ((await client.get('sessions', browser.id)).found) await sleep(50);
    await sleep(500); // nodes may disagree about the moment of an expiry
    assert.deepEqual(await end(), { user: 'ann', theme: 'dark' });
    assert.deepEqual(await browser.visit(), {});
  }
});

test('a visit renews an aged session, and keeps a parallel change', async () => {
  const browser = await Browser.login();
  const fresh = await client.get('sessions', browser.id);
  await browser.visit();
  assert.equal((await client.get('sessions', browser.id)).etag, fresh.etag);

  const age = () => client.update('sessions', browser.id, (value) => value.text(), { ttlSeconds: 1800 });
  await age();
  assert.ok((await browser.leftMs()) < 0.6 * HOUR_MS);
  await browser.visit();
  assert.ok((await browser.leftMs()) > 0.9 * HOUR_MS);

  await age();
  await browser.inParallel([() => {}], () => browser.visit(set({ user: 'bob' })));
  assert.deepEqual(await browser.visit(), { user: 'bob' });
});

test('a parallel save does not undo "remember me"', async () => {
  const MONTH_MS = 720 * HOUR_MS;
  const rememberMe = (data) => {
    data.cookie.maxAge = MONTH_MS;
    return call(data, 'save');
  };
  const saveAtEnd = set({ theme: 'dark' });
  // The cookie of an early save still has the time at which the session that it has read expires.
  const saveEarly = (data) => call(Object.assign(data, { theme: 'dark' }), 'save');
  for (const save of [saveAtEnd, saveEarly, saveEarly, saveEarly, saveEarly]) {
    const browser = await Browser.login();
    const endSave = await browser.begin(save);
    await browser.visit(rememberMe);
    await endSave();
    assert.ok((await browser.leftMs()) > 0.9 * MONTH_MS);
    await browser.visit(async (data) => {
      await call(Object.assign(data, { seen: 1 }), 'save');
      data.isRemembered = (await browser.leftMs()) > 0.9 * MONTH_MS;
    });
    assert.deepEqual(await browser.visit(), { user: 'ann', theme: 'dark', seen: 1, isRemembered: true });

    await browser.visit((data) => Object.assign(data.cookie, { maxAge: HOUR_MS }));
    assert.ok((await browser.leftMs()) < 2 * HOUR_MS);
  }
});

test('in a network partition, the larger side works and the smaller one gets 503', async () => {
  const smaller = await startServer({ endpoints: endpoints.slice(2), retryTimeoutMs: 0, timeoutMs: 60_000 });
  const save = (data) => call(Object.assign(data, { theme: 'dark' }), 'save');
  const browser = await Browser.login();
  const end = await browser.begin(save, smaller);
  await checkShopping(oneForEachNode.slice(0, 2), () => inject('isolate-n3'));
  assert.deepEqual(await browser.visit(logout, oneForEachNode[0]), {});
  const requests = [end(), browser.visit(undefined, smaller), new Browser().visit(save, smaller)];
  assert.deepEqual(await Promise.all(requests), [503, 503, 503]);
  await inject('heal');
  for (const server of oneForEachNode) assert.deepEqual(await browser.visit(undefined, server), {});
});

test('a node is killed between the reads and the writes', async () => {
  await checkShopping([await startServer({ endpoints })], () => inject('kill-n1'));
});
