// Large values cost time in proportion to their size. tools/clients/cpu.mjs measures that with a real node.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { Sources } from '../dist/delta.js';
import * as withBuffer from '../dist/encoding.js';
import { replace } from './simulation/clock.js';

async function importWithoutBuffer() {
  const original = Buffer;
  globalThis.Buffer = undefined;
  try {
    return await import('../dist/encoding.js?browser');
  } finally {
    globalThis.Buffer = original;
  }
}

const withoutBuffer = await importWithoutBuffer();

/** Returns the least CPU time of ten runs. The collection of a large heap can slow three in a row. */
async function cpuTime(run) {
  let least = Infinity;
  for (let round = 0; round < 10; round++) {
    const start = process.cpuUsage();
    await run();
    const { user, system } = process.cpuUsage(start);
    least = Math.min(least, user + system);
  }
  return least;
}

for (const [runtime, { toBase64, fromBase64, byteLength }] of Object.entries({ withBuffer, withoutBuffer })) {
  test(`base64 ${runtime}`, () => {
    for (const length of [0, 1, 2, 3, 255, 20000]) {
      const bytes = Uint8Array.from({ length }, (_, i) => 251 + i);
      const text = Buffer.from(bytes).toString('base64');
      assert.deepEqual([toBase64(bytes), fromBase64(text), fromBase64(text).buffer.byteLength], [text, bytes, length]);
    }
    assert.deepEqual([toBase64('é\ud800'), byteLength('é\ud800')], ['w6nvv70=', 5]);
    assert.throws(() => fromBase64('YW*j'));
    assert.throws(() => toBase64([1]), TypeError);
  });

  test(`decoding ${runtime} costs little more than a loop over the bytes`, async () => {
    const text = Buffer.alloc(2e6).toString('base64');
    const loop = await cpuTime(() => new Uint8Array(atob(text).length).map((_, i) => text.charCodeAt(i)));
    const used = await cpuTime(() => fromBase64(text));
    assert.ok(used < 3 * loop, `${used} µs against ${loop} µs`);
  });
}

test('an event that arrives in small chunks takes linear time', async (t) => {
  const client = new Client({ endpoints: ['http://127.0.0.1:1'] });
  let stream;
  replace(t, globalThis, 'fetch', async () => {
    let offset = 0;
    const pull = (controller) => {
      controller.enqueue(stream.subarray(offset, offset + 1000));
      offset += 1000;
    };
    return new Response(new ReadableStream({ pull }), { headers: { 'content-type': 'text/event-stream' } });
  });
  const receive = (size, times) => {
    const data = JSON.stringify({ key: 'k', value_base64: Buffer.alloc(size).toString('base64') });
    stream = Buffer.from(`event: change\ndata: ${data}\n\n`);
    return cpuTime(async () => {
      for (let i = 0; i < times; i++) {
        const events = client.watch('ks', { values: true });
        assert.equal((await events.next()).value.value.bytes().length, size);
        await events.return();
      }
    });
  };
  const [small, large] = [await receive(1e5, 20), await receive(2e6, 1)];
  assert.ok(large < 4 * small, `${large} µs against ${small} µs`);
});

test('a watch evicts a value as quickly as it adds one', async () => {
  const sources = new Sources();
  const change = { value_base64: Buffer.alloc(512).toString('base64') };
  let keys = 0;
  const add = (count) => {
    for (const end = keys + count; keys < end; keys++) sources.expand(`${keys}`, change);
  };
  const filling = await cpuTime(() => add(5000));
  add(150000);
  const evicting = await cpuTime(() => add(5000));
  assert.ok(evicting < 4 * filling, `${evicting} µs against ${filling} µs`);
});
