// Usage: shoppers.mjs URL TOKEN PAUSE CART...
//
// Runs one shopper for each cart until standard input is closed. carts_linux_test.go describes them.
import { setTimeout as sleep } from 'node:timers/promises';
import { Client } from '../../../client/js/dist/index.js';

/** @typedef {import('../../../client/js/dist/index.js').Value} Value */

const item = 'typescript';
const [url, token, pauseSeconds, ...carts] = process.argv.slice(2);

/** @type {(value: Value) => Record<string, number>} */
const itemsOf = (value) => (value.found ? value.json().items : {});

/** @param {Value} value */
function addOne(value) {
  const items = itemsOf(value);
  items[item] = (items[item] ?? 0) + 1;
  return JSON.stringify({ items });
}

/**
 * @param {string} cart
 * @param {boolean} useOperations
 */
async function shop(cart, useOperations) {
  const client = new Client({ endpoints: [url], token });

  /** @type {(call: string, fields: object) => void} */
  const report = (call, fields) => console.log(JSON.stringify({ cart, item, call, ...fields }));

  /** @param {() => Promise<number | undefined>} call */
  async function measure(call) {
    const began = performance.now();
    const result = await call().then(
      (quantity) => ({ quantity }),
      (error) => ({ error: String(error) }),
    );
    report(call.name, { ...result, seconds: (performance.now() - began) / 1000 });
  }

  async function add() {
    if (useOperations) await client.apply('carts', cart, { add: { [item]: 1 } });
    else await client.update('carts', cart, addOne);
  }

  async function get() {
    return itemsOf(await client.get('carts', cart))[item];
  }

  async function watch() {
    for await (const event of client.watch('carts', { prefix: cart, snapshot: true, values: true })) {
      if (event.value) report('watch', { quantity: itemsOf(event.value)[item] });
    }
  }

  void measure(watch);
  while (!process.stdin.readableEnded) {
    await measure(add);
    await measure(get);
    await sleep(Number(pauseSeconds) * 1000);
  }
}

process.stdin.resume();
await Promise.all(carts.map((cart, i) => shop(cart, i % 2 === 0)));
process.exit(); // ends the watches
