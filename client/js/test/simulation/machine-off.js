// Usage: node machine-off.js CALL SCHEME new|reused [alone]
//
// Makes one call whose first endpoint is off. fetch has no connect timeout here, so the process ends only if the
// client closes its sockets. With "alone", there is no other endpoint, and it prints the code of the error.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { connect } from 'node:net';
import { isMainThread, parentPort, Worker } from 'node:worker_threads';

async function serve(backlog) {
  const server = createServer({ keepAliveTimeout: 0 }, (_, response) =>
    response.setHeader('x-dynamo-node', 'n1').end(),
  );
  server.on('connection', (socket) => socket.unref());
  await once(server.unref().listen({ host: '127.0.0.1', port: 0, backlog }), 'listening');
  return server.address().port;
}

/** Serves until it gets a message, and then blocks its thread. */
async function runMachine() {
  parentPort.once('message', () => {
    parentPort.postMessage('blocked');
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  });
  parentPort.postMessage(await serve(1));
}

/** Linux drops the packets of new connections while the queue of a listener is full. */
async function powerOff(machine, port) {
  machine.postMessage('block');
  await once(machine, 'message');
  for (let i = 0; i < 2; i++) await once(connect(port, '127.0.0.1').unref(), 'connect');
  machine.unref();
}

async function runClient(call, scheme, connection, alone) {
  const { Client } = await import('dynamo-client');
  await fetch('data:,'); // creates the global dispatcher
  // Node.js 26 uses version 2, and keeps a wrapper as version 1.
  const versions = [2, 1].map((version) => Symbol.for(`undici.globalDispatcher.${version}`));
  const dispatcher = versions.find((symbol) => globalThis[symbol]);
  const agent = new globalThis[dispatcher].constructor({ connect: { timeout: 0 } });
  for (const symbol of versions) globalThis[symbol] = agent;
  Math.random = () => 0; // the client begins at the first endpoint

  const machine = new Worker(new URL(import.meta.url));
  const [port] = await once(machine, 'message');
  const endpoints = [`${scheme}://127.0.0.1:${port}`, `http://127.0.0.1:${await serve()}`];
  if (connection === 'reused') await (await fetch(endpoints[0])).arrayBuffer();
  await powerOff(machine, port);
  const options = alone
    ? { endpoints: endpoints.slice(0, 1), timeoutMs: 300, retryTimeoutMs: 0 }
    : { endpoints, timeoutMs: 60000 };
  try {
    await new Client(options)[call]('ks', 'k', call === 'get' ? {} : '{}');
    console.log('done');
  } catch (error) {
    console.log(error.code);
  }
}

await (isMainThread ? runClient(...process.argv.slice(2)) : runMachine());
