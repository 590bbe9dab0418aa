// Tests the store and its resolver under express-session. testStore provides the nodes, and injects faults on request.
import assert from 'node:assert/strict';
import { once } from 'node:events';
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

async function startServer(options) {
  const store = new DynamoStore(new Client({ retryTimeoutMs: 60_000, ...options }), 'sessions');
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

  static async login(fields = { user: 'ann' }) {
    const browser = new Browser();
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

  async leftMs() {
    return (await client.get('sessions', this.id)).expires - Date.now();
  }
}

const set = (fields) => (data) => Object.assign(data, fields);
const logout = (data) => call(data, 'destroy');

async function checkShopping(servers, meanwhile) {
  const browser = await Browser.login({ user: 'ann', coupon: 'x', cart: {}, flash: ['old'] });
  browser.servers = servers;
  const items = ['jam', 'milk', 'tea'];
  const additions = items.map((item) => (data) => {
    data.cart[item] = 1;
    data.flash.push(item);
  });
  await browser.inParallel([...additions, (data) => delete data.coupon, (data) => data.flash.shift()], meanwhile);
  const merged = await browser.visit();
  merged.flash.sort();
  assert.deepEqual(merged, { user: 'ann', cart: { jam: 1, milk: 1, tea: 1 }, flash: items });
  await browser.inParallel([set({ a: 1 }), logout, set({ b: 1 })]);
  assert.deepEqual(await browser.visit(), {});
}

test('parallel requests keep all changes', async () => {
  for (let i = 0; i < 10; i++) await checkShopping(oneForEachNode);
});

test('two changes of one field give the same result in either order', async () => {
  const many = Array.from({ length: 300 }, (_, id) => ({ name: `item ${id}`, id }));
  // biome-ignore format: one case on each line
  for (const [base, first, second, want] of [
    [undefined, { a: 1 }, { constructor: 2 }, { a: 1, constructor: 2 }],
    [{ a: 1 }, undefined, { a: 2, b: 1 }, { b: 1 }],
    [{ id: 7, seen: 1 }, null, { id: 7, seen: 2 }, null],
    ['ann', undefined, 'bob', undefined],
    [['a'], undefined, ['a', 'b'], ['b']],
    [['a', 'b'], ['a', 'b', 'a'], ['a'], ['a', 'a']],
    [[], ['a'], ['a', 'b'], ['a', 'b']],
    [[{ x: 1, y: 2 }], [], [{ y: 2, x: 1 }, 3], [3]],
    [many, many.slice(1), [...many, 1], [...many.slice(1), 1]],
  ]) {
    for (const values of [[first, second], [second, first]]) {
      const browser = await Browser.login({ user: 'ann', field: base });
      const ends = await Promise.all(values.map((field) => browser.begin(set({ field }))));
      for (const end of ends) await end();
      const { user, field } = await browser.visit();
      assert.deepEqual([user, field], ['ann', want]);
    }
  }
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
