// The Maps of a collection, against ordinary ones. TEST_SEED is the seed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Column } from '../dist/offline/column.js';
import { randomOf } from './simulation/random.js';

const seed = Number(process.env.TEST_SEED ?? Math.floor(Math.random() * 2 ** 31));

test(`each Map has the sorted entries of its moment, with TEST_SEED=${seed}`, () => {
  const { below } = randomOf(seed);
  const [column, model, moments] = [new Column(), new Map(), []];
  // The column grows past the size that it copies, and then becomes empty.
  const changes = Array.from({ length: 6000 }, () => [`k${below(3000)}`, below(5) || undefined]);
  for (let i = 0; i < 3000; i++) changes.push([`k${i}`, undefined]);
  for (const [i, [key, value]] of changes.entries()) {
    assert.equal(column.set(key, value), model.get(key) !== value);
    if (value) model.set(key, value);
    else model.delete(key);
    if (i % 500 === 499) moments.push([column.map, new Map([...model].sort(([a], [b]) => (a < b ? -1 : 1)))]);
  }

  for (const [map, want] of moments) {
    const visited = [];
    map.forEach((value, key, self) => void visited.push([key, self.get(key) && value]));
    for (const entries of [map, map.entries(), new Map(map), visited]) assert.deepEqual([...entries], [...want]);
    assert.deepEqual([[...map.keys()], [...map.values()]], [[...want.keys()], [...want.values()]]);
    for (const key of ['', 'k7', 'k1500', 'z', 7, undefined]) {
      assert.deepEqual([map.get(key), map.has(key)], [want.get(key), want.has(key)]);
    }
    assert.ok(map instanceof Map && map.size === want.size);
    assert.throws(() => map.set('k', 1), /read-only/);
    if (map.size <= 1000) assert.deepEqual(structuredClone(map), want);
    else assert.throws(() => structuredClone(map), /copied with new Map/);
  }
});
