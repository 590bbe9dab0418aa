// Runs client/testdata/batchorder.txt, which explains its notation.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { replace, VirtualClock } from './simulation/clock.js';

const ANSWERS = {
  ok: { status: 204 },
  expires: { status: 204, expires: '2100-01-01T00:00:00Z' },
  replayed: { status: 204, replayed: true },
  refused: { status: 422, code: 'refused' },
  down: { status: 503, code: 'down' },
  unsure: { status: 503, code: 'unsure', maybe_stored: true },
};

function parseItem(word, index) {
  const [op, name] = word.split(':');
  const [key, idempotencyKey] = name.split('/');
  if (op === 'apply') return { op, key, idempotencyKey, operation: `${index}` };
  return { op: 'put', key, idempotencyKey, value: `${index}`, ttlSeconds: op === 'ttl' ? 60 : undefined };
}

function respond(answers, body) {
  const lines = Buffer.from(body).toString().trim().split('\n').map(JSON.parse);
  if (lines.length > 3) {
    const headers = { 'content-type': 'application/problem+json' };
    return new Response('{"code":"too_large","detail":""}', { status: 413, headers });
  }
  const results = lines.map(({ value_base64: value }) => {
    const rest = value ? answers[atob(value)] : ['refused'];
    return JSON.stringify(ANSWERS[rest.length > 1 ? rest.shift() : rest[0]]);
  });
  return new Response(results.join('\n'), { headers: { 'x-dynamo-node': 'n1' } });
}

const cases = readFileSync(new URL('../../testdata/batchorder.txt', import.meta.url), 'utf8').match(/^[^#\n]+/gm);
for (const line of cases) {
  test(line, async (t) => {
    const [script, want] = line.split(' => ');
    const [name, ...words] = script.split(' ');
    const answers = words.map((word) => word.split(':')[2].split(','));
    const clock = new VirtualClock(t);
    replace(t, globalThis, 'fetch', async (_, { body }) => respond(answers, body));
    const call = new Client({ endpoints: ['http://127.0.0.1:1'] })
      .batch('ks', words.map(parseItem), { idempotencyKey: name === '-' ? undefined : name })
      .catch((error) => error.results);
    await clock.advance(60000);
    assert.equal((await call).map(({ error, inexact }) => error?.code ?? inexact ?? 'ok').join(' '), want);
  });
}
