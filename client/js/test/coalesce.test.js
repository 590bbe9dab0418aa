// Concurrent calls share a request. The server is a fake node, in which each value is its key.
import assert from 'node:assert/strict';
import dns from 'node:dns';
import { once } from 'node:events';
import http from 'node:http';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Client } from 'dynamo-client';
import { FrameParser } from '../dist/frames.js';

const MEDIA = 'application/vnd.dynamo.calls';
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];

function frame(keys, key) {
  const message = `HTTP/1.1 200 OK\r\nX-Dynamo-Node: n1\r\nContent-Length: ${key.length}\r\n\r\n${key}`;
  return `${keys.indexOf(key)} ${message.length}\n${message}`;
}

async function startNode(t, { hosts = ['127.0.0.1'], ...options } = {}) {
  const node = { alone: [], shared: [], checks: 0 };
  node.begin = (response) => {
    const clock = `c=${Math.floor(performance.now())}`;
    return response.writeHead(200, { 'content-type': MEDIA, 'x-dynamo-node': 'n1', 'x-dynamo-clock': clock });
  };
  node.onCheck = (response) => node.begin(response).write('\n');
  node.onCalls = (response, keys) => node.begin(response).end(keys.map((key) => frame(keys, key)).join(''));
  const server = http.createServer(async (request, response) => {
    const body = await text(request);
    if (request.url.startsWith('/readyz')) return response.end();
    if (request.headers['content-type'] !== MEDIA) {
      const [, key] = /key=(\w+)/.exec(request.url);
      node.alone.push(key);
      return response.writeHead(200, { 'x-dynamo-node': 'n1' }).end(key);
    }
    const keys = [...body.matchAll(/[?&]key=(\w+)/g)].map(([, key]) => key);
    node.shared.push(...keys);
    if (keys.length > 0) return node.onCalls(response, keys, request);
    node.checks++;
    node.onCheck(response);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  node.server = server;
  const endpoints = hosts.map((host) => `http://${host}:${server.address().port}`);
  node.client = new Client({ endpoints, retryTimeoutMs: 0, timeoutMs: 60000, ...options });
  node.get = async (key, options) => assert.equal((await node.client.get('ks', key, options)).text(), key);
  node.put = (key, options) => node.client.put('ks', key, 'value', options);
  /** Repeats calls until they coalesce. Of each burst, the first three go alone. */
  node.open = async (call) => {
    while (node.shared.length === 0) await Promise.all(KEYS.map((key) => call(key)));
    Object.assign(node, { alone: [], shared: [] });
  };
  return node;
}

test('a slow call delays no other', async (t) => {
  const node = await startNode(t);
  await node.open(node.get);
  let finish;
  node.onCalls = (response, keys) => {
    node.begin(response).write(frame(keys, 'f') + frame(keys, 'e'));
    finish = () => response.end(frame(keys, 'd'));
  };
  const calls = KEYS.map((key) => node.get(key));
  await Promise.all(calls.filter((_, i) => i !== 3));
  finish();
  await calls[3];
  assert.deepEqual(node.alone.sort(), ['a', 'b', 'c']);
});

test('a refused check keeps its connection', { timeout: 60000 }, async (t) => {
  const node = await startNode(t);
  let isKept = false;
  node.onCheck = async (response) => {
    response.writeHead(415).write('unsupported');
    await setTimeout(50);
    isKept ||= !response.destroyed;
    response.end();
  };
  while (!isKept && !t.signal.aborted) await Promise.all(KEYS.map((key) => node.get(key)));
  assert.deepEqual(node.shared, []);
});

test('a read that is aborted fails no other', async (t) => {
  const node = await startNode(t);
  await node.open(node.get);
  const controller = new AbortController();
  let ended;
  node.onCalls = (response, keys) => {
    controller.abort();
    ended = once(response, 'close');
    node.begin(response).write(frame(keys, 'e') + frame(keys, 'f'));
  };
  const calls = KEYS.map((key) => node.get(key, key === 'd' ? { signal: controller.signal } : {}));
  const failed = (await Promise.allSettled(calls)).map(({ status }) => status === 'rejected');
  assert.deepEqual(failed, [false, false, false, true, false, false]);
  await ended;
});

test('a write that has timed out does not start late', async (t) => {
  const node = await startNode(t, { timeoutMs: 1700 });
  await node.open(node.put);
  let startBy;
  node.onCalls = (_response, _keys, request) => {
    startBy = Number(request.headers['x-dynamo-start-by'].slice('c='.length));
  };
  const calls = KEYS.map((key) => node.put(key));
  await assert.rejects(Promise.all(calls), { maybeStored: true });
  assert.ok(startBy < performance.now(), `the write may start until ${startBy}`);
  await Promise.allSettled(calls);
  assert.deepEqual(node.shared, ['d', 'e', 'f']);
});

const skip = !process.getBuiltinModule && 'SKIPPED: needs Node.js 20.16';

test('a write whose request never connects goes to the next endpoint', { skip }, async (t) => {
  t.mock.method(Math, 'random', () => 0); // the client begins at the first endpoint
  const { lookup } = dns;
  let isOff = false;
  t.mock.method(dns, 'lookup', (_, ...rest) => isOff || lookup('127.0.0.1', ...rest));
  const node = await startNode(t, { hosts: ['localhost', '127.0.0.1'], timeoutMs: 3000 });
  node.server.maxRequestsPerSocket = 1; // so that no connection is left
  node.onCheck = (response) => node.begin(response).end('\n');
  await node.open(node.put);
  isOff = true;
  await Promise.all(KEYS.map((key) => node.put(key)));
  assert.deepEqual([...node.alone, ...node.shared].sort(), KEYS);
});

test('a control character in a header is refused, and fails no other call', async (t) => {
  const node = await startNode(t);
  await node.open(node.put);
  const results = await Promise.allSettled(
    KEYS.map((key) => node.put(key, { meta: { m: key === 'e' ? '\x01' : '' } })),
  );
  assert.deepEqual(
    results.map(({ reason }) => reason?.name),
    KEYS.map((key) => (key === 'e' ? 'TypeError' : undefined)),
  );
  assert.deepEqual([...node.alone, ...node.shared].sort(), ['a', 'b', 'c', 'd', 'f']);
});

const status = (code, headers) => (_, response) => response.writeHead(code, headers).end();
const frames = (body) => (node, response) => node.begin(response).end(body);
for (const [name, [respond, maybeStored]] of Object.entries({
  'the previous release': [status(415, { 'x-dynamo-node': 'n1' }), false],
  'an overload': [status(503, { 'x-dynamo-node': 'n1' }), false],
  'a refusing proxy': [status(403), false],
  'calls that are handed back': [frames('2 0\n1 0\n0 0\n'), false],
  'a proxy that loses its node': [status(502), true],
  'another server': [status(200), true],
  'a broken connection': [(_, response) => response.destroy(), true],
  'a missing frame': [frames(''), true],
  'an unknown index': [frames('3 0\n'), true],
  'an enormous frame': [frames('0 4000000000\n'), true],
  'a frame without HTTP': [frames('0 2\nok'), true],
})) {
  test(`after ${name}, reads go alone, and writes ${maybeStored ? 'are undecided' : 'too'}`, async (t) => {
    for (const method of ['get', 'put']) {
      const node = await startNode(t);
      await node.open(node[method]);
      node.onCalls = (response) => respond(node, response);
      const results = await Promise.allSettled(KEYS.map((key) => node[method](key)));
      const undecided = results.filter(({ reason }) => reason).map(({ reason }) => reason.maybeStored);
      const staysUnsent = maybeStored && method === 'put';
      assert.deepEqual(undecided, staysUnsent ? [true, true, true] : []);
      assert.deepEqual(node.alone.sort(), staysUnsent ? ['a', 'b', 'c'] : KEYS);
    }
  });
}

for (const [name, onCheck] of Object.entries({
  'the previous release': status(200, { 'x-dynamo-node': 'n1' }),
  'a proxy that buffers': (node, response) => setTimeout(250).then(() => node.begin(response).end('\n')),
})) {
  test(`${name} gets single calls`, async (t) => {
    const node = await startNode(t);
    node.onCheck = (response) => onCheck(node, response);
    while (node.checks < 2) await Promise.all(KEYS.map((key) => node.put(key)));
    assert.deepEqual(node.shared, []);
  });
}

test('some calls always go alone', async (t) => {
  const node = await startNode(t);
  for (const key of KEYS) await node.put(key);
  assert.equal(node.checks, 0);
  await node.open(node.put);
  await Promise.all(KEYS.map((key) => node.put(key, { signal: new AbortController().signal })));
  await Promise.all(KEYS.map((key) => node.put(key, { returnValue: true })));
  await Promise.all(KEYS.map((key) => node.client.put('ks', key, 'v'.repeat(6 << 10))));
  t.mock.method(globalThis, 'fetch');
  await Promise.all(KEYS.map((key) => node.put(key)));
  assert.deepEqual(node.shared, []);
  t.mock.restoreAll();

  const disabled = await startNode(t, { disableCoalescing: true });
  for (let i = 0; i < 3; i++) await Promise.all(KEYS.map((key) => disabled.put(key)));
  assert.equal(disabled.checks, 0);
});

test('frames do not depend on chunks, and damaged ones end in an error or a bounded answer', async () => {
  const body = Buffer.from(`${frame(KEYS, 'b')}2 0\n${frame(KEYS, 'a')}`);
  const parse = async (bytes, size) => {
    const [parser, found] = [new FrameParser(), []];
    for (let i = 0; i < bytes.length; i += size) found.push(...parser.add(bytes.subarray(i, i + size)));
    const describe = async ({ index, answer }) => `${index}${Buffer.from((await answer?.arrayBuffer()) ?? '-')}`;
    return (await Promise.all(found.map(describe))).join(' ');
  };
  for (let size = 1; size <= body.length; size++) assert.equal(await parse(body, size), '1b 2- 0a');
  for (let i = 0; i < body.length; i++) {
    for (const byte of [0, 10, 13, 32, 57, 58, 255]) {
      const damaged = Buffer.from(body).fill(byte, i, i + 1);
      const [whole, split] = await Promise.all([body.length, 7].map((size) => parse(damaged, size).catch(() => '')));
      assert.equal(split, whole);
      assert.ok(whole.length < body.length);
    }
  }
});
