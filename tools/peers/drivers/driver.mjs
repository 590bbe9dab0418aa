// Makes the calls of "peers incidents" with the TypeScript client. ../measure/driver.go has the protocol.
// Usage: node driver.mjs ENDPOINT...
import { createInterface } from 'node:readline';
import { Client } from '../../../client/js/dist/index.js';

/** @typedef {{ id: number, kind: string, keyspace: string, key: string, value: string, etag: string }} Call */

const client = new Client({ endpoints: process.argv.slice(2) });

/**
 * @param {import('../../../client/js/dist/index.js').Value} current
 * @returns {string}
 */
function addApple(current) {
  const cart = current.json();
  cart.items.apple++;
  return JSON.stringify(cart);
}

/**
 * @param {Call} call
 * @returns {Promise<{ etag?: string, found?: boolean, inexact?: string }>}
 */
function send({ kind, keyspace, key, value, etag }) {
  switch (kind) {
    case 'get':
      return client.get(keyspace, key);
    case 'put':
      return client.put(keyspace, key, value);
    case 'compare-and-set':
      return client.compareAndSet(keyspace, key, etag, value);
    case 'update':
      return client.update(keyspace, key, addApple);
    case 'operation':
      return client.apply(keyspace, key, { add: { apple: 1 } });
    default:
      throw new Error(`unknown kind of call: ${kind}`);
  }
}

createInterface({ input: process.stdin }).on('line', async (line) => {
  /** @type {Call} */
  const call = JSON.parse(line);
  try {
    const { etag, found, inexact } = await send(call);
    console.log(JSON.stringify({ id: call.id, etag, found, inexact }));
  } catch (error) {
    console.log(JSON.stringify({ id: call.id, error: String(error), code: String(error.code) }));
  }
});
