// Some pages define a global Buffer that has only what their old libraries use.
import assert from 'node:assert/strict';
import { test } from 'node:test';

const STUBS = { array: [], class: class {}, isBuffer: { isBuffer: () => false }, from: { from: (data) => data } };

for (const [name, stub] of Object.entries(STUBS)) {
  test(`encoding works beside a stub of Buffer: ${name}`, async () => {
    const original = Buffer;
    globalThis.Buffer = stub;
    const { byteLength, fromBase64, toBase64 } = await import(`../dist/encoding.js?${name}`).finally(() => {
      globalThis.Buffer = original;
    });
    assert.deepEqual([toBase64('thé'), byteLength('thé')], ['dGjDqQ==', 4]);
    assert.deepEqual(fromBase64('dGjDqQ=='), new TextEncoder().encode('thé'));
  });
}
