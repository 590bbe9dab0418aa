// Runs the functions of the recipe for Automerge and Loro with concurrent writers, and at its limits.
import assert from 'node:assert/strict';
import { automerge, loro } from './libraries.mjs';
import { add, compact, read } from './updates.mjs';

for (const [name, library] of Object.entries({ automerge, loro })) {
  const open = async (key) => library.open((await read(key)).updates);
  const fieldsOf = (doc) => ({ ...(doc.toJSON?.().fields ?? doc) });

  const want = {};
  async function write(writer) {
    for (let i = 0; i < 25; i++) {
      want[`${writer}${i}`] = i;
      await add(`${name}-busy`, library.edit(await open(`${name}-busy`), `${writer}${i}`, i));
      if (i % 4 === 0) await compact(`${name}-busy`, library.snapshotOf);
    }
  }
  await Promise.all([...'abcd'].map(write));
  assert.deepEqual(fieldsOf(await open(`${name}-busy`)), want);
  await compact(`${name}-busy`, library.snapshotOf);
  assert.equal((await read(`${name}-busy`)).ids.length, 1);
  assert.deepEqual(fieldsOf(await open(`${name}-busy`)), want);

  // The second update is stored before the first, and a client tries to compact in between.
  const key = `${name}-pending`;
  const first = library.edit(library.open([]), 'first', 1);
  const second = library.edit(library.open([first]), 'second', 2);
  const other = library.edit(library.open([]), 'other', 3);
  await add(key, second);
  await add(key, other);
  await compact(key, library.snapshotOf);
  assert.equal((await read(key)).ids.length, 2);
  await add(key, first);
  await compact(key, library.snapshotOf);
  assert.deepEqual(fieldsOf(await open(key)), { first: 1, second: 2, other: 3 });

  // The fields of a value have no useful order.
  const snapshot = library.snapshotOf([first, other]);
  for (const updates of [[second, snapshot], [snapshot, second], [second, other, first], [second, first, snapshot]]) {
    assert.deepEqual(fieldsOf(library.open([library.snapshotOf(updates)])), { first: 1, second: 2, other: 3 });
  }
}

for (let i = 0; i < 2; i++) await add('large', new Uint8Array(350_000));
await add('too-large', new Uint8Array(450_000));
await assert.rejects(add('too-large', new Uint8Array(450_000)), { status: 413 });
