// How connections end. A TCP relay sees that also if they have TLS.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import net from 'node:net';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { Client } from 'dynamo-client';

const command = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=test';
const { stdout: pem, status } = spawnSync('openssl', command.split(' '));
const skip = !(process.getBuiltinModule && status === 0) && 'SKIPPED: needs openssl and Node.js 20.16';
process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0';

async function listen(t, server) {
  server.on('connection', (socket) => t.after(() => socket.destroy()));
  t.after(() => server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server.address().port;
}

const calls = {
  put: (client, signal) => client.put('ks', 'silent', 'v', { signal }),
  delete: (client, signal) => client.delete('ks', 'silent', { signal }),
  get: (client, signal) => client.get('ks', 'silent', { signal }),
};

for (const [scheme, { createServer }] of Object.entries({ http, https })) {
  for (const [name, call] of Object.entries(calls)) {
    for (const connection of ['new', 'reused']) {
      test(`only an abandoned write resets its connection: ${name}, ${scheme}, ${connection}`, { skip }, async (t) => {
        const caller = new AbortController();
        const node = createServer({ key: pem, cert: pem }, (request, response) => {
          if (request.url.includes('silent')) request.resume().on('end', () => caller.abort());
          else response.setHeader('x-dynamo-node', 'n1').end();
        });
        const port = await listen(t, node);
        const relay = net.createServer((socket) => {
          socket.on('end', () => relay.emit('ended', 'in order'));
          socket.on('error', ({ code }) => relay.emit('ended', code));
          socket.pipe(net.connect(port, '127.0.0.1').on('error', () => socket.destroy())).pipe(socket);
        });
        const client = new Client({ endpoints: [`${scheme}://127.0.0.1:${await listen(t, relay)}`], timeoutMs: 60000 });
        if (connection === 'reused') await client.put('ks', 'k', 'v');
        await setTimeout(1); // fetch releases the connection

        const ended = once(relay, 'ended');
        await assert.rejects(call(client, caller.signal));
        assert.deepEqual(await ended, [name === 'get' ? 'in order' : 'ECONNRESET']);
        await client.put('ks', 'k', 'v');
      });
    }
  }
}

test('a write that is abandoned during the last response of its connection ends no process', async (t) => {
  const node = http.createServer((_, response) => response.writeHead(200, { connection: 'close' }).write('part'));
  const client = new Client({ endpoints: [`http://127.0.0.1:${await listen(t, node)}`], timeoutMs: 60000 });
  const caller = new AbortController();
  const abort = () => setTimeout(1).then(() => caller.abort());
  subscribe('undici:request:headers', abort);
  t.after(() => unsubscribe('undici:request:headers', abort));
  const closed = once(node, 'request').then(([, response]) => once(response, 'close'));
  await assert.rejects(client.put('ks', 'k', 'v', { signal: caller.signal }), { code: 'undecided' });
  await closed;
  await setTimeout(1); // fetch would throw from an event of the socket
});

/** Runs in another thread. After a message, it closes all connections a little later, and sets a flag. */
function runStoppingNode() {
  const { parentPort, workerData } = require('node:worker_threads');
  const { scheme, pem, keepAliveTimeout, closeAfterMs, hasClosed } = workerData;
  let requests = 0;
  const server = require(scheme).createServer({ key: pem, cert: pem, keepAliveTimeout }, (request, response) => {
    requests++;
    if (request.url.includes('lost')) response.destroy();
    else response.writeHead(200, { 'x-dynamo-node': 'n1' }).end(`${requests}`);
  });
  server.listen(0, '127.0.0.1', () => parentPort.postMessage(server.address().port));
  parentPort.on('message', async () => {
    await require('node:timers/promises').setTimeout(closeAfterMs);
    server.closeAllConnections();
    Atomics.store(hasClosed, 0, 1);
    Atomics.notify(hasClosed, 0);
  });
}

for (const [scheme, connection, keepAliveTimeout = 60000, closeAfterMs = 300] of [
  ['http', 'reused'],
  ['https', 'reused'],
  ['http', 'new'],
  ['http', 'expired', 3000, 2100], // the timer with which fetch ends an idle connection is due as well
]) {
  const options = { skip: skip || (process.platform === 'win32' && 'SKIPPED: sockets have no file descriptors') };
  test(`a busy process writes to no connection that was closed: ${scheme}, ${connection}`, options, async (t) => {
    const hasClosed = new Int32Array(new SharedArrayBuffer(4));
    const workerData = { scheme, pem: `${pem}`, keepAliveTimeout, closeAfterMs, hasClosed };
    const node = new Worker(`(${runStoppingNode})()`, { eval: true, workerData });
    t.after(() => node.terminate());
    const endpoints = [`${scheme}://127.0.0.1:${await once(node, 'message')}`];
    const client = new Client({ endpoints, timeoutMs: 60000, retryTimeoutMs: 0 });
    const write = () => Promise.all([client.put('ks', 'k', 'v'), client.delete('ks', 'k')]);
    const block = () => {
      node.postMessage('close');
      Atomics.wait(hasClosed, 0, 0);
    };
    if (connection === 'new') {
      const onConnected = () => Atomics.load(hasClosed, 0) || block();
      subscribe('undici:client:connected', onConnected);
      t.after(() => unsubscribe('undici:client:connected', onConnected));
    }
    await write();
    await setTimeout(1); // fetch releases the connections
    if (connection !== 'new') block();
    await write();

    await setTimeout(300); // a connection that is still open gets the write, and only once
    await assert.rejects(client.put('ks', 'lost', 'v'), { code: 'undecided' });
    assert.equal((await client.get('ks', 'count')).text(), '6');
  });
}
