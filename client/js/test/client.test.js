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
