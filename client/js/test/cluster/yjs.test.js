// These tests need the cluster of TestYjsProvider in tests/clients.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Client, DynamoError } from 'dynamo-client';
import { YjsProvider } from 'dynamo-client/yjs';
import * as Y from 'yjs';

const endpoints = process.env.DYNAMO_ENDPOINTS.split(',');
const admin = new Client({ endpoints, timeoutMs: 60000 });

/** Opens a document. `sent` has the sizes of its operations, and `faults` replace its next ones. */
function open(t, key, { keyspace = 'docs', ...options } = {}) {
  const client = new Client({ endpoints, timeoutMs: 60000 });
  const sent = [];
  const faults = [];
  client.apply = (...args) => {
    sent.push(args[2].length);
    const send = () => Client.prototype.apply.apply(client, args);
    return faults.length > 0 ? faults.shift()(send) : send();
  };
  const doc = new Y.Doc();
  t.after(() => doc.destroy());
  return { doc, text: doc.getText(), sent, faults, provider: new YjsProvider(client, keyspace, key, doc, options) };
}

async function eventually(t, condition) {
  while (!(await condition())) await setTimeout(20, undefined, { signal: t.signal });
}

async function storedText(key) {
  const doc = new Y.Doc();
  Y.applyUpdate(doc, (await admin.get('docs', key)).bytes());
  return doc.getText().toString();
}

describe('YjsProvider', { concurrency: true, timeout: 180000 }, () => {
  test('sends a keystroke of a large document as a small operation', async (t) => {
    const [ann, bob] = [open(t, 'large'), open(t, 'large')];
    ann.text.insert(0, 'x'.repeat(200000));
    await eventually(t, () => bob.text.length === 200000);
    await bob.provider.whenSynced();
    bob.text.insert(5, '😀');
    assert.equal(bob.provider.status, 'syncing');
    await bob.provider.whenSynced();
    assert.ok(Math.max(...bob.sent) < 100, `sent ${bob.sent}`);
    await eventually(t, () => ann.text.toString() === bob.text.toString());
  });

  test('sends insertions and deletions that were made while disconnected', async (t) => {
    const [ann, bob] = [open(t, 'offline', { connect: false }), open(t, 'offline')];
    ann.text.insert(0, 'tea and milk');
    await assert.rejects(ann.provider.whenSynced(), /disconnected/);
    ann.provider.connect();
    await eventually(t, () => bob.text.length > 0);
    ann.provider.disconnect();
    ann.text.delete(0, 8);
    bob.text.insert(12, '!');
    await bob.provider.whenSynced();
    ann.provider.connect();
    await ann.provider.whenSynced();
    assert.equal(ann.text.toString(), 'milk!');
    assert.equal(await storedText('offline'), 'milk!');
  });

  test('retries after a lost request and a lost response', async (t) => {
    const statuses = [];
    const ann = open(t, 'retry', { onStatus: (status) => statuses.push(status) });
    await ann.provider.whenSynced();
    const lose = () => Promise.reject(new DynamoError('unreachable', 'lost'));
    ann.faults.push(lose, (send) => send().then(lose));
    ann.text.insert(0, 'once');
    await ann.provider.whenSynced();
    assert.equal(await storedText('retry'), 'once');
    assert.ok(statuses.includes('retrying'));
  });

  test('restores edits that a PUT has overwritten', async (t) => {
    const ann = open(t, 'overwritten');
    ann.text.insert(0, 'kept');
    await ann.provider.whenSynced();
    await admin.update('docs', 'overwritten', () => Y.encodeStateAsUpdate(new Y.Doc()));
    await eventually(t, async () => (await storedText('overwritten')) === 'kept');
  });

  test('does not bring a deleted document back until it is connected again', async (t) => {
    const [ann, bob] = [open(t, 'deleted'), open(t, 'deleted')];
    ann.text.insert(0, 'draft');
    await ann.provider.whenSynced();
    ann.provider.disconnect();
    await eventually(t, () => bob.text.length > 0);
    await admin.delete('docs', 'deleted');
    await eventually(t, () => bob.provider.status === 'disconnected');
    assert.equal(bob.provider.error.code, 'not_found');
    assert.equal((await admin.get('docs', 'deleted')).found, false);
    bob.provider.connect();
    await bob.provider.whenSynced();
    assert.equal(await storedText('deleted'), 'draft');
  });

  test('ignores keys that start with its key', async (t) => {
    const longer = open(t, 'é/10');
    longer.text.insert(0, 'other');
    await longer.provider.whenSynced();
    const ann = open(t, new TextEncoder().encode('é/1'));
    await ann.provider.whenSynced();
    assert.equal(ann.text.toString(), '');
    assert.deepEqual(ann.sent, []);
  });

  test('reports errors that a retry cannot fix', async (t) => {
    for (const [keyspace, length, code] of [
      ['missing', 1, 'keyspace_unknown'],
      ['plain', 1, 'method_not_allowed'],
      ['docs', 2 ** 20, 'too_large'],
    ]) {
      const ann = open(t, 'refused', { keyspace });
      ann.text.insert(0, 'x'.repeat(length));
      await assert.rejects(ann.provider.whenSynced(), { code });
    }
  });
});
