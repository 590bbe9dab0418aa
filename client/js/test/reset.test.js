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
