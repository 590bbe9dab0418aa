import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { withOriginalNumbers } from '../dist/numbers.js';

// JavaScript reads all three as 0.1.
const [A, B, C] = ['0.10000000000000000001', '0.10000000000000000002', '0.10000000000000000003'];

for (const [name, original, want] of [
  ['another field changes', `{"name":"Tea","price":${A}}`, `{"name":"Green tea","price":${A}}`],
  ['the number changes', `{"price":${A}}`, '{"price":0.49}'],
  ['other spellings', '[1.0,4.90,1E3,-0,1e-400,"x"]', '[1.0,4.90,1E3,-0,1e-400,"y"]'],
  ['a number is the whole value', ` ${A}`, A],
  ['fields change their order', `{"a":${A},"b":${B},"c":0.1}`, `{"c":0.1,"b":${B},"a":${A}}`],
  ['a new number rounds alike', `{"a":${A},"w":1.0}`, `{"new":0.1,"a":${A},"count":1}`],
  ['a field gets another name', `{"a":${A}}`, `{"b":${A}}`],
  ['the first entry goes', `[{"n":"a","v":${A}},{"n":"b","v":${B}}]`, `[{"n":"b","v":${B}}]`],
  ['only neighbours tell entries apart', `[${A},5,${B}]`, `[5,${B}]`],
  [
    'entries exchange their ranks',
    `[{"id":1,"rank":1,"on":true,"v":${A}},{"id":2,"rank":2,"on":false,"v":${B}}]`,
    `[{"id":2,"rank":1,"on":true,"v":${B}},{"id":1,"rank":2,"on":false,"v":${A}}]`,
  ],
  [
    'a changed entry moves to another list',
    `{"open":[{"n":"a","v":${A}},{"n":"b","v":${B}},{"n":"c","v":${C}}]}`,
    `{"open":[{"n":"c","v":${C}}],"done":[{"n":"b","v":${B},"by":"ann"}]}`,
  ],
  ['a nested entry changes', `[{"d":{"n":"a","v":${A}}},{"d":{"n":"b","v":${B}}}]`, `[{"d":{"n":"b","v":${B},"x":1}}]`],
  ['texts look like numbers', `{"\\u0061":${A},"t":"\\\\\\":${B},"}`, `{"a":${A},"t":"\\\\\\":0.1,"}`],
]) {
  test(`numbers keep their digits if ${name}`, () => {
    assert.equal(withOriginalNumbers(original, JSON.stringify(JSON.parse(want))), want);
  });
}

test('numbers keep their digits in long shuffled lists and in deep values', () => {
  const entry = (i, note) => `{"name":"n${i}","v":0.1${'0'.repeat(20)}${i}1,"note":${note}}`;
  const indexes = Array.from({ length: 20011 }, (_, i) => i);
  const want = `[${indexes.filter((i) => i % 7).map((i) => entry((i * 7919) % 20011, i % 2))}]`;
  assert.ok(withOriginalNumbers(`[${indexes.map((i) => entry(i, 0))}]`, JSON.stringify(JSON.parse(want))) === want);
  const nest = (text) => `${'['.repeat(50000)}${text}${']'.repeat(50000)}`;
  assert.ok(withOriginalNumbers(nest(A), nest('0.1,2')) === nest(`${A},2`));
});

const renamed = (current) => JSON.stringify({ ...current.json(), name: 'b' });
for (const [name, change, want] of [
  ['undoes the rounding of json', renamed, `{"name":"b","v":${A}}`],
  ['undoes it in bytes', (current) => Buffer.from(renamed(current)), `{"name":"b","v":${A}}`],
  ['leaves a result alone if it has not called json', () => '{"v":0.1}', '{"v":0.1}'],
  ["leaves the caller's own digits alone", (current) => current.json() && `{"v":${B}}`, `{"v":${B}}`],
  ['leaves other text alone', (current) => `v: ${current.json().v}`, 'v: 0.1'],
]) {
  test(`update ${name}`, async (t) => {
    let written;
    t.mock.method(globalThis, 'fetch', async (_, { method, body }) => {
      const headers = { 'x-dynamo-node': 'n1', 'x-dynamo-context': 'Ag' };
      if (method === 'GET') return new Response(`{"name":"a","v":${A}}`, { headers });
      written = Buffer.from(body).toString();
      return new Response(null, { status: 204, headers });
    });
    await new Client({ endpoints: ['http://127.0.0.1:1'] }).update('ks', 'k', change);
    assert.equal(written, want);
  });
}
