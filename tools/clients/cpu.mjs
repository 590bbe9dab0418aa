// Usage: node tools/clients/cpu.mjs URL
//
// Compares the CPU time of the TypeScript client with that of fetch, JSON.parse and Buffer. It writes to the
// keyspace cpu of the node at URL, and exits with 1 if the client takes more than twice as long.
import { Client } from '../../client/js/dist/index.js';

const MAX_RATIO = 2;
const ROUNDS = 7;
const url = process.argv[2];
const client = new Client({ endpoints: [url], timeoutMs: 60000 });
const sizeOf = (wire) => Buffer.from(wire.value_base64, 'base64').length;
const sum = (numbers) => numbers.reduce((total, number) => total + number, 0);

async function bareBatch(items) {
  const results = [];
  for (let i = 0; i < items.length; i += 1000) {
    const lines = items.slice(i, i + 1000).map((item) => JSON.stringify(item));
    const headers = { 'content-type': 'application/x-ndjson' };
    const response = await fetch(`${url}/v1/kv/cpu?timeout=30s`, { method: 'POST', headers, body: lines.join('\n') });
    for (const line of (await response.text()).trimEnd().split('\n')) results.push(JSON.parse(line));
  }
  return results;
}

/** Each call has a form with the client and one without. Both return the number of bytes in the values. */
function callsFor(prefix, keys, value) {
  const gets = keys.map((key) => ({ op: 'get', key }));
  const puts = keys.map((key) => ({ op: 'put', key, value }));
  const encode = ({ op, key }) => ({ op, key, value_base64: Buffer.from(value).toString('base64') });
  return {
    'batch of puts': [
      async () => (await client.batch('cpu', puts)).length * value.length,
      async () => (await bareBatch(puts.map(encode))).filter(({ status }) => status === 204).length * value.length,
    ],
    'batch of gets': [
      async () => sum((await client.batch('cpu', gets)).map((result) => result.value.bytes().length)),
      async () => sum((await bareBatch(gets)).map(sizeOf)),
    ],
    scan: [
      async (bytes = 0) => {
        for await (const entry of client.scan('cpu', { prefix, values: true })) bytes += entry.value.bytes().length;
        return bytes;
      },
      async (bytes = 0) => {
        for (let after = ''; after !== null; ) {
          const page = await (await fetch(`${url}/v1/kv/cpu?values=true&prefix=${prefix}&after=${after}`)).json();
          bytes += sum(page.keys.map(sizeOf));
          after = page.next;
        }
        return bytes;
      },
    ],
    watch: [
      async (bytes = 0) => {
        for await (const event of client.watch('cpu', { prefix, values: true, snapshot: true })) {
          if (event.type === 'ready') return bytes;
          bytes += event.value?.bytes().length ?? 0;
        }
      },
      async (bytes = 0) => {
        const headers = { accept: 'text/event-stream' };
        const response = await fetch(`${url}/v1/watch/cpu?values=true&snapshot=true&prefix=${prefix}`, { headers });
        let rest = '';
        for await (const chunk of response.body) {
          const lines = Buffer.from(chunk).toString().split('\n');
          lines[0] = rest + lines[0];
          rest = lines.pop();
          for (const line of lines) {
            if (line === 'event: ready') return bytes;
            const data = line.startsWith('data: ') ? JSON.parse(line.slice(6)) : {};
            if (data.value_base64) bytes += sizeOf(data);
          }
        }
      },
    ],
  };
}

async function cpuMs(call, wantBytes) {
  const start = process.cpuUsage();
  const bytes = await call();
  if (bytes !== wantBytes) throw new Error(`got ${bytes} of ${wantBytes} bytes`);
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1000;
}

await client.putKeyspace('cpu', { conflict: 'lww', durability: 'buffered' });
for (const [count, size] of [
  [8, 1000000],
  [400, 20000],
  [2000, 100],
]) {
  const keys = Array.from({ length: count }, (_, i) => `${size}-${i}`);
  for (const [name, [ours, bare]] of Object.entries(callsFor(`${size}-`, keys, 'x'.repeat(size)))) {
    let [oursMs, bareMs] = [Infinity, Infinity];
    for (let round = 0; round < ROUNDS; round++) {
      oursMs = Math.min(oursMs, await cpuMs(ours, count * size));
      bareMs = Math.min(bareMs, await cpuMs(bare, count * size));
    }
    const figures = `${oursMs.toFixed(0)} ms, bare ${bareMs.toFixed(0)} ms, ratio ${(oursMs / bareMs).toFixed(1)}`;
    console.log(`${count} values of ${size} bytes, ${name}: ${figures}`);
    if (oursMs > MAX_RATIO * bareMs) process.exitCode = 1;
  }
}
