// What an attempt does with its fetch and with the chunks of the response.
import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { test } from 'node:test';
import { Client } from 'dynamo-client';

const headers = { 'x-dynamo-node': 'n1' };
const ENDPOINTS = [1, 2].map((port) => `http://127.0.0.1:${port}`);

for (const endpoints of [ENDPOINTS.slice(0, 1), ENDPOINTS]) {
  test(`only a fetch that may still run is aborted, with ${endpoints.length} endpoints`, async (t) => {
    const client = new Client({ endpoints });
    const { signal } = new AbortController();
    const get = () => client.get('ks', 'k', { signal });
    const put = () => client.put('ks', 'k', 'v', { signal });
    const fetch = t.mock.method(globalThis, 'fetch');
    for (const [call, status, isAborted] of [
      [get, 200, false],
      [put, 204, false],
      [put, 413, true], // its upload may go on
    ]) {
      fetch.mock.mockImplementation(async () => new Response(status === 204 ? null : 'text', { status, headers }));
      await (isAborted ? assert.rejects(call(), { status }) : call());
      assert.equal(fetch.mock.calls.at(-1).arguments[1].signal.aborted, isAborted, `status ${status}`);
      assert.equal(getEventListeners(signal, 'abort').length, 0);
    }
  });
}

test('a value has a buffer of its own length, however its chunks arrive', async (t) => {
  const bytes = (text) => new TextEncoder().encode(text);
  const client = new Client({ endpoints: ENDPOINTS });
  const fetch = t.mock.method(globalThis, 'fetch');
  for (const chunks of [[bytes('value')], [bytes('a value!').subarray(2, 7)], [bytes('va'), bytes('lue')]]) {
    const start = (stream) => {
      for (const chunk of chunks) stream.enqueue(chunk);
      stream.close();
    };
    fetch.mock.mockImplementation(async () => new Response(new ReadableStream({ start }), { headers }));
    const value = await client.get('ks', 'k');
    assert.deepEqual(new Uint8Array(value.bytes().buffer), bytes('value'));
  }
});
