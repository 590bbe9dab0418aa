// Cases that are specific to JavaScript. tests/clients has the conformance scenario.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { test } from 'node:test';
import { Client, UndecidedError } from 'dynamo-client';

/** Returns a server that never responds, and a client of it. */
async function connect(t, timeoutMs = 60000) {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.after(() => server.close().closeAllConnections());
  const endpoints = [`http://127.0.0.1:${server.address().port}`];
  return { server, client: new Client({ endpoints, timeoutMs, retryTimeoutMs: 0 }) };
}

test('a write that times out is undecided', async (t) => {
  // The first fetch of a process can take longer than the timeout to send anything.
  const other = await connect(t);
  other.server.on('request', (_, response) => response.writeHead(204, { 'X-Dynamo-Node': 'n1' }).end());
  await other.client.delete('ks', 'k');

  const { client } = await connect(t, 100);
  await assert.rejects(client.apply('ks', 'k', {}), UndecidedError);
});

test('an aborted write is undecided only if it was sent', async (t) => {
  const { server, client } = await connect(t);
  const controller = new AbortController();
  server.on('request', () => controller.abort());
  await assert.rejects(client.put('ks', 'k', 'v', { signal: controller.signal }), UndecidedError);
  await assert.rejects(client.put('ks', 'k', 'v', { signal: controller.signal }), { name: 'AbortError' });
});

test('a refused connection stores nothing', async (t) => {
  const { server, client } = await connect(t);
  await once(server.close(), 'close');
  await assert.rejects(client.apply('ks', 'k', {}), { code: 'unreachable', maybeStored: false });
});

test('invalid arguments are rejected', async (t) => {
  const { client } = await connect(t);
  await assert.rejects(client.put('ks', 'k', { n: 1 }), TypeError);
  await assert.rejects(client.put('ks', undefined, 'v'), TypeError);
  await assert.rejects(client.patch('ks', 'k', { n: NaN }), TypeError);
});

/** Returns a client of a server that responds with the result of `handler`. */
async function serve(t, handler, timeoutMs) {
  const { server, client } = await connect(t, timeoutMs);
  server.on('request', async (request, response) => {
    response.setHeader('x-dynamo-node', 'n1').end(await handler(request));
  });
  return client;
}

test('json() does not round integers', async (t) => {
  let body;
  const client = await serve(t, () => body);
  for (body of ['{"id":9223372036854775807}', '-9007199254740993', '["\\\\",9007199254740993]']) {
    const value = await client.get('ks', 'k');
    assert.throws(() => value.json(), RangeError);
  }
  for (body of ['"\\"9007199254740993"', '0.30000000000000005', '9007199254740991', JSON.stringify(1e20)]) {
    assert.equal((await client.get('ks', 'k')).json(), JSON.parse(body));
  }
});

test('operations reject objects whose content JSON would drop', async (t) => {
  const client = await serve(t, () => '');
  for (const field of [new Map([['a', 1]]), new Set([1]), new Date(NaN), new ArrayBuffer(1), Promise.resolve()]) {
    await assert.rejects(client.patch('ks', 'k', field), TypeError);
    await assert.rejects(client.patch('ks', 'k', { field }), TypeError);
  }
  await client.patch('ks', 'k', { date: new Date(), list: [null], instance: new (class {})() });
});

test('null options are omitted', async (t) => {
  const client = await serve(t, ({ url, headers }) => JSON.stringify({ url, headers }));
  const options = { context: null, contentType: null, idempotencyKey: null, ttlSeconds: null, w: null };
  assert.doesNotMatch((await client.put('ks', 'k', 'v', options)).value.text(), /null/);
});

test('the timeout must be positive and may be infinite', async (t) => {
  for (const timeoutMs of [0, NaN]) await assert.rejects(connect(t, timeoutMs), RangeError);
  const client = await serve(t, () => new Promise((resolve) => setTimeout(resolve, 20, 'v')), Infinity);
  assert.equal((await client.get('ks', 'k')).text(), 'v');
});

test('an aborted read throws the reason', async (t) => {
  const { server, client } = await connect(t);
  const controller = new AbortController();
  server.on('request', () => controller.abort());
  await assert.rejects(client.get('ks', 'k', { signal: controller.signal }), { name: 'AbortError' });
});

test('concurrent operations have distinct names, which later ones reuse', async (t) => {
  const keys = [];
  t.mock.method(globalThis, 'fetch', async (_, { headers }) => {
    keys.push(headers.get('idempotency-key'));
    return new Response(null, { status: 204, headers: { 'x-dynamo-node': 'n1' } });
  });
  const { client } = await connect(t);
  const run = () => Promise.all(Array.from({ length: 100 }, () => client.apply('ks', 'k', {})));
  await run();
  await run();
  assert.equal(new Set(keys).size, 200);
  assert.equal(new Set(keys.map((key) => key.split('/')[0])).size, 100);
});

test('a failure to connect stores nothing', async (t) => {
  const { client } = await connect(t);
  const noRoute = { code: 'EHOSTUNREACH', syscall: 'connect' };
  let cause;
  t.mock.method(globalThis, 'fetch', () => Promise.reject(new TypeError('fetch failed', { cause })));
  for (cause of [noRoute, new AggregateError([noRoute, noRoute])]) {
    await assert.rejects(client.put('ks', 'k', 'v'), { code: 'unreachable', maybeStored: false });
  }
  cause = { ...noRoute, syscall: 'read' };
  await assert.rejects(client.put('ks', 'k', 'v'), UndecidedError);
});

/** Makes fetch return the given responses in turn. Returns the hosts that were asked. */
function script(t, ...responses) {
  const hosts = [];
  t.mock.method(globalThis, 'fetch', async (url) => {
    const { body = null, status = 200, headers } = responses[hosts.length];
    hosts.push(new URL(url).host);
    return new Response(body, { status, headers: { 'x-dynamo-node': 'n1', ...headers } });
  });
  return hosts;
}

test('values have the number of deferred siblings', async (t) => {
  const { client } = await connect(t);
  const listing = JSON.stringify({ keys: [{ key: 'k', value_base64: 'MQ==', deferred: 3 }], next: null });
  script(t, { body: '1' }, { body: '1', headers: { 'x-dynamo-deferred': '2' } }, { body: listing });
  assert.equal((await client.get('ks', 'k')).deferred, 0);
  assert.equal((await client.get('ks', 'k')).deferred, 2);
  assert.equal((await client.scan('ks', { values: true }).next()).value.value.deferred, 3);
});

test('a read that a node cannot merge goes to the next endpoint', async (t) => {
  const client = new Client({ endpoints: [1, 2, 3].map((port) => `http://127.0.0.1:${port}`) });
  const headers = { 'content-type': 'application/problem+json' };
  const refusal = (code) => ({ status: 503, headers, body: JSON.stringify({ code, detail: '' }) });
  const hosts = script(t, refusal('history_unreachable'), refusal('not_ready'), { body: 'v' });
  assert.equal((await client.get('ks', 'k')).text(), 'v');
  assert.equal(new Set(hosts).size, 3);
});

test('invalid batches and uploads are not sent', async (t) => {
  const { client } = await connect(t);
  const hosts = script(t);
  for (const item of [
    { op: 'update', key: 'k' },
    { op: 'put', key: 'k' },
    { op: 'put', key: 'k', value: 'v', etag: '"etag"' },
    { op: 'get' },
  ]) {
    await assert.rejects(client.batch('ks', [item]), TypeError);
  }
  for (const upload of [{}, { rules: 'a', script: 'b' }, { builtin: 'cart', samples: ['1'] }]) {
    await assert.rejects(client.uploadResolver('ks', upload), TypeError);
  }
  await assert.rejects(client.keyspace('..'), TypeError);
  assert.deepEqual(hosts, []);
});

test('an aborted batch may be stored only if it was sent', async (t) => {
  const { server, client } = await connect(t);
  const controller = new AbortController();
  server.on('request', () => controller.abort());
  const send = () => client.batch('ks', [{ op: 'delete', key: 'k' }], { signal: controller.signal });
  await assert.rejects(send(), { name: 'BatchError', code: 'aborted', maybeStored: true });
  await assert.rejects(send(), { name: 'AbortError' });
});

/** Runs a call on virtual time. Returns its result or error, and the seconds that it took. */
async function onVirtualTime(t, call) {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  let seconds = 0;
  let outcome;
  t.mock.method(performance, 'now', () => seconds * 1000);
  const end = (result) => {
    outcome = { result, seconds };
  };
  call().then(end, end);
  for (; !outcome && seconds < 1000; seconds++) {
    await new Promise(setImmediate);
    t.mock.timers.tick(1000);
  }
  t.mock.timers.reset();
  return outcome;
}

/** Makes fetch send `start` and then stall, or without it never respond. Returns a client with the defaults. */
function stall(t, start, headers = {}) {
  t.mock.method(globalThis, 'fetch', (_, { signal }) => {
    const onAbort = (fail) => signal.addEventListener('abort', () => fail(signal.reason));
    if (!start) return new Promise((_, reject) => onAbort(reject));
    const body = new ReadableStream({
      start(stream) {
        stream.enqueue(Buffer.from(start));
        onAbort((reason) => stream.error(reason));
      },
    });
    return Promise.resolve(new Response(body, { headers: { 'x-dynamo-node': 'n1', ...headers } }));
  });
  return new Client({ endpoints: ['http://127.0.0.1:1'] });
}

test('no call waits forever, and long calls wait for the max_timeout of a node', async (t) => {
  for (const start of [undefined, '{']) {
    const client = stall(t, start);
    for (const [call, maybeStored, atLeast] of [
      [() => client.get('ks', 'k'), false, 5],
      [() => client.watch('ks').next(), false, 5],
      [() => client.apply('ks', 'k', {}), true, 5],
      [() => client.checkResolver('ks'), false, 30],
      [() => client.batch('ks', [{ op: 'delete', key: 'k' }]), true, 30],
      [() => client.uploadResolver('ks', { builtin: 'cart' }), true, 30],
    ]) {
      const { result, seconds } = await onVirtualTime(t, call);
      assert.equal(result.maybeStored, maybeStored, `${call}`);
      assert.ok(seconds >= atLeast && seconds < 70, `${call} took ${seconds} s`);
    }
  }
});

test('a watch replaces a silent connection', async (t) => {
  const client = stall(t, 'event: ready\nid: 1\ndata: {}\n\n', { 'content-type': 'text/event-stream' });
  const events = client.watch('ks');
  assert.equal((await events.next()).value.type, 'ready');
  const { result } = await onVirtualTime(t, () => events.next());
  assert.equal(result.value.type, 'progress');
  await events.return();
});
