import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { applyDelta, Sources } from '../dist/delta.js';

const vectors = JSON.parse(readFileSync(new URL('../../../internal/delta/testdata/vectors.json', import.meta.url)));
const fromHex = (text) => new Uint8Array(Buffer.from(text, 'hex'));

test('the decoder agrees with that of the nodes', () => {
  for (const { name, source, delta, target, error } of vectors) {
    const apply = () => applyDelta(fromHex(source), fromHex(delta));
    if (error) assert.throws(apply, { code: 'bad_delta' }, name);
    else assert.deepEqual(apply(), fromHex(target), name);
  }
});

test('a damaged or shortened delta never gives another value', () => {
  for (const { source, delta, target } of vectors.filter(({ error }) => !error)) {
    const bytes = fromHex(delta);
    for (let bit = 0; bit < 8 * Math.min(bytes.length, 32); bit++) {
      const flipped = bytes.with(bit >> 3, bytes[bit >> 3] ^ (1 << (bit & 7)));
      for (const damaged of [flipped, bytes.subarray(0, bit >> 3)]) {
        try {
          assert.deepEqual(applyDelta(fromHex(source), damaged), fromHex(target));
        } catch (error) {
          assert.equal(error.code, 'bad_delta');
        }
      }
    }
  }
});

test('sources are copies, and the oldest ones are evicted', () => {
  const { source, delta, target } = vectors[0];
  const whole = { value_base64: Buffer.concat([fromHex(source)], 1000).toString('base64') };
  const change = { delta_base64: Buffer.from(delta, 'hex').toString('base64') };
  const sources = new Sources();
  // Keys count too, and long ones fill the cache faster than values.
  const keys = Array.from({ length: 70 }, (_, i) => `${i}`.padEnd(2 ** 20));
  for (const key of keys) sources.expand(key, whole).fill(0);
  assert.deepEqual(sources.expand(keys[69], change), fromHex(target));
  assert.throws(() => sources.expand(keys[0], change), { code: 'bad_delta' });
  sources.expand(keys[68], {});
  assert.throws(() => sources.expand(keys[68], change), { code: 'bad_delta' });
});
