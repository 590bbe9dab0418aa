// Helpers for the tests that need the cluster of TestYjsProvider in tests/clients.
import { setTimeout } from 'node:timers/promises';
import { Client } from 'dynamo-client';
import { YjsProvider } from 'dynamo-client/yjs';
import * as Y from 'yjs';

export const WRITER = 'token-of-the-writer';
export const VIEWER = 'token-of-the-viewer';

const endpoints = process.env.DYNAMO_ENDPOINTS.split(',');
export const admin = new Client({ endpoints, token: WRITER, timeoutMs: 60000 });

/** Opens a document. `sent` has the sizes of its operations, and `faults` replace its next ones. */
export function open(t, key, { keyspace = 'docs', token = WRITER, doc = new Y.Doc(), ...options } = {}) {
  const client = new Client({ endpoints, token, timeoutMs: 60000 });
  const sent = [];
  const faults = [];
  client.apply = (...args) => {
    sent.push(args[2].length);
    const send = () => Client.prototype.apply.apply(client, args);
    return faults.length > 0 ? faults.shift()(send) : send();
  };
  t.after(() => doc.destroy());
  return { doc, text: doc.getText(), sent, faults, provider: new YjsProvider(client, keyspace, key, doc, options) };
}

export async function eventually(t, condition) {
  while (!(await condition())) await setTimeout(20, undefined, { signal: t.signal });
}
