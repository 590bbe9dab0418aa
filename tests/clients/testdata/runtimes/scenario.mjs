// The calls that runtimes_test.go makes in each runtime.
import { Client } from 'dynamo-client';
import { endpoint, stoppedEndpoint } from './endpoints.mjs';

/** Serverless programs create their client outside any request, and share it among requests. */
export const client = new Client({ endpoints: [stoppedEndpoint, endpoint] });

async function firstChange(key) {
  for await (const event of client.watch('carts', { keys: [key], snapshot: true, values: true })) {
    if (event.type === 'change') return event.value;
  }
}

/** Concurrent writes share their probes. The first caller leaves at once. */
async function writeBurst(key) {
  const caller = new AbortController();
  const aborted = client.put('default', key, 'session', { signal: caller.signal }).catch(() => {});
  const writes = Array.from({ length: 5 }, () => client.put('default', key, 'session'));
  caller.abort();
  await Promise.all([aborted, ...writes]);
}

/** Makes more calls than the client sends at once. The caller leaves while some of a second burst still wait. */
async function readBurst(key) {
  const read = () => client.get('default', key);
  await Promise.all(Array.from({ length: 200 }, read));
  await Promise.race(Array.from({ length: 200 }, () => read().catch(() => {})));
}

/** Copies the metadata of default/source to a new cart, changes the cart, and returns what it read. */
export async function runScenario(key) {
  await writeBurst(`${key}-burst`);
  // A plain write cannot be repeated. About half of these clients begin with the node that is stopped.
  for (let i = 0; i < 10; i++) {
    const newClient = new Client({ endpoints: [stoppedEndpoint, endpoint] });
    await newClient.put('default', key, 'session');
  }
  await client.delete('default', key);

  const { meta } = await client.get('default', 'source');
  await client.create('carts', key, '{"items":{"apples":1}}', { meta });
  await client.update('carts', key, (cart) => JSON.stringify({ items: { apples: cart.json().items.apples + 2 } }));
  await client.apply('carts', key, { add: { apples: 4 } });
  const [line] = await client.batch('carts', [{ op: 'get', key }]);
  const values = [await client.get('carts', key), line.value, await firstChange(key)];
  const { deleted } = await client.get('default', key);
  await readBurst(key);
  return {
    deleted,
    apples: values.map((value) => value.json().items.apples),
    meta,
  };
}
