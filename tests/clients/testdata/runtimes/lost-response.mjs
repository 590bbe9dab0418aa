// Makes one write on a connection that a read has used, and prints how it has failed.
import { argv, exit } from 'node:process';
import { Client } from 'dynamo-client';

const [endpoint, call, key] = argv.slice(2);
const client = new Client({ endpoints: [endpoint], retryTimeoutMs: 1000 });
const { context } = await client.get('carts', key);
await new Promise((resolve) => setTimeout(resolve, 100)); // until the connection is idle
const cart = '{"items":{"apples":2}}';
const writes = {
  put: () => client.put('carts', key, cart, { context }),
  update: () => client.update('carts', key, () => cart),
  apply: () => client.apply('carts', key, { add: { apples: 1 } }),
};
const { code, maybeStored } = await writes[call]().catch((error) => error);
console.log(JSON.stringify({ code, maybeStored }));
exit();
