import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';

const COMPILING = 'node n2: the module is still being compiled';

for (const [detail, refusals, succeeds] of [
  [COMPILING, 3, true],
  [COMPILING, 20, false],
  ['the node is stopping', 3, false],
]) {
  test(`an upload ${succeeds ? 'succeeds' : 'fails'} after "${detail}" for ${refusals} minutes`, async (t) => {
    let minutes = 0;
    t.mock.method(performance, 'now', () => minutes * 60000);
    t.mock.method(globalThis, 'fetch', async (_, { method }) => {
      const headers = { 'x-dynamo-node': 'n1', 'content-type': 'application/problem+json' };
      if (method !== 'PUT' || ++minutes > refusals) return Response.json({ version: 1 }, { headers });
      return Response.json({ code: 'not_ready', retryable: true, detail }, { status: 503, headers });
    });
    const upload = new Client({ endpoints: ['http://127.0.0.1:1'] }).uploadResolver('ks', { builtin: 'cart' });
    if (succeeds) assert.equal((await upload).version, 1);
    else await assert.rejects(upload, { code: 'not_ready', maybeStored: false });
  });
}
