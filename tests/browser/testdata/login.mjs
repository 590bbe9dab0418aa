// Usage: node login.mjs ISSUER AUDIENCE PAGE
//
// Runs the login of the examples, and takes commands from standard input. It prints "done N" after the Nth.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import { createLogin, newSigningKey } from '../../../examples/internal/login/provider.mjs';
// @ts-expect-error: this module has no types
import MemoryAdapter from '../../../examples/node_modules/oidc-provider/lib/adapters/memory_adapter.js';

const [issuer, audience, page] = process.argv.slice(2);
const { hostname, port } = new URL(issuer);
const keys = [newSigningKey()];
let tokenSeconds = 3600;

function newLogin() {
  return createLogin(
    { issuer, audience, page },
    {
      jwks: { keys },
      adapter: (model) => new MemoryAdapter(model), // one store, so that sessions survive a rotation
      ttl: { AccessToken: 3600 },
      // Only the nodes see this expiry, so a page learns of it from a 401.
      formats: { customizers: { jwt: (_, __, jwt) => setExpiry(jwt.payload) } },
    },
  );
}

/** @param {Record<string, unknown>} payload */
function setExpiry(payload) {
  payload.exp = Math.floor(Date.now() / 1000) + tokenSeconds;
}

let login = newLogin();
const server = createServer((request, response) => login(request, response));

/** @type {Record<string, (argument: string) => unknown>} */
const commands = {
  start: () => once(server.listen(Number(port), hostname), 'listening'),
  stop() {
    server.close();
    server.closeAllConnections();
  },
  rotate() {
    keys.unshift(newSigningKey());
    login = newLogin();
  },
  lifetime(seconds) {
    tokenSeconds = Number(seconds);
  },
};

let count = 0;
for await (const line of createInterface({ input: process.stdin })) {
  const [name, argument] = line.split(' ');
  await commands[name](argument);
  console.log(`done ${++count}`);
}
process.exit(); // the test has ended
