// These tests need the cluster of TestYjsProvider in tests/clients.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { DynamoError } from 'dynamo-client';
import { Awareness, applyAwarenessUpdate, encodeAwarenessUpdate } from 'y-protocols/awareness';
import * as Y from 'yjs';
import { admin, eventually, open, VIEWER } from './providers.js';

function join(t, key, name, options) {
  const { provider } = open(t, key, { awarenessKeyspace: 'cursors', ...options });
  provider.awareness.setLocalStateField('name', name);
  return provider;
}

/** Waits until a provider has the states of exactly these names. */
function sees(t, { awareness }, ...names) {
  const visible = () => [...awareness.getStates().values()].map(({ name }) => name).sort();
  return eventually(t, () => String(visible()) === String(names));
}

describe('awareness', { concurrency: true, timeout: 180000 }, () => {
  for (const [mode, options] of [
    ['watching', {}],
    ['polling', { maxWatches: 0 }],
  ]) {
    test(`shows who joins, changes and leaves while ${mode}`, async (t) => {
      const ann = join(t, `é-${mode}`, 'Ann', options);
      const changes = [];
      ann.awareness.on('change', (change, origin) => origin === ann && changes.push(change));
      const bob = join(t, `é-${mode}`, 'Bob', options);
      await sees(t, ann, 'Ann', 'Bob');
      await sees(t, bob, 'Ann', 'Bob');
      bob.awareness.setLocalStateField('name', 'Rob');
      await sees(t, ann, 'Ann', 'Rob');
      bob.disconnect();
      await sees(t, bob, 'Rob');
      await sees(t, ann, 'Ann');
      const [none, id] = [{ added: [], updated: [], removed: [] }, [bob.awareness.clientID]];
      assert.deepEqual(changes, [
        { ...none, added: id },
        { ...none, updated: id },
        { ...none, removed: id },
      ]);
      bob.connect();
      await sees(t, ann, 'Ann', 'Rob');
      await sees(t, bob, 'Ann', 'Rob');
    });
  }

  test('shows the next provider of a document, also if the first was not seen to leave', async (t) => {
    const [first, bob] = [join(t, 'remounted', 'Ann'), join(t, 'remounted', 'Bob', { maxWatches: 0 })];
    for (let i = 0; i < 1000; i++) first.awareness.setLocalStateField('cursor', i);
    await sees(t, bob, 'Ann', 'Bob');
    first.client.put = () => new Promise(() => {});
    first.destroy();
    const second = join(t, 'remounted', 'Anna', { doc: first.doc });
    assert.ok(second.awareness.meta.get(first.doc.clientID).clock > 1000);
    await sees(t, bob, 'Anna', 'Bob');
  });

  test('shows a client that has left and returns with a lower clock', async (t) => {
    const ann = join(t, 'returned', 'Ann');
    for (const [entry, ...names] of [
      [{ clock: 200, state: { name: 'Bob' } }, 'Ann', 'Bob'],
      [{ clock: 200, state: null }, 'Ann'],
      [{ clock: 1, state: { name: 'Rob' } }, 'Ann', 'Rob'],
    ]) {
      await admin.put('cursors', 'returned/1', JSON.stringify(entry));
      await sees(t, ann, ...names);
    }
  });

  test('works with the class and the functions of y-protocols', async (t) => {
    const doc = new Y.Doc();
    const ann = join(t, 'protocols', 'Ann', { doc, awareness: new Awareness(doc) });
    const bob = join(t, 'protocols', 'Bob');
    await sees(t, ann, 'Ann', 'Bob');
    await sees(t, bob, 'Ann', 'Bob');
    const { awareness } = open(t, 'protocols', { connect: false }).provider;
    applyAwarenessUpdate(awareness, encodeAwarenessUpdate(bob.awareness, [bob.awareness.clientID]), 'test');
    assert.deepEqual(awareness.getStates().get(bob.awareness.clientID), { name: 'Bob' });
  });

  test('shows the others to a viewer, and ignores other documents and values', async (t) => {
    await admin.put('cursors', 'book/1', 'not JSON');
    await admin.put('cursors', 'book/2', '{"clock":1,"state":"text"}');
    await admin.put('cursors', 'book/3/4', '{"clock":1,"state":{"name":"Other"}}');
    const viewer = join(t, 'book', 'Viewer', { token: VIEWER });
    join(t, 'book', 'Ann');
    await sees(t, viewer, 'Ann', 'Viewer');
    await viewer.whenSynced();
  });

  test('removes a state that is not renewed', async (t) => {
    await admin.put('cursors', 'crashed/1', '{"clock":1,"state":{"name":"Bob"}}');
    const ann = join(t, 'crashed', 'Ann');
    await sees(t, ann, 'Ann', 'Bob');
    ann.awareness.meta.get(1).lastUpdated -= 30000;
    await sees(t, ann, 'Ann');
  });

  test('warns if the keyspace is missing, and still syncs the document', async (t) => {
    const warn = t.mock.method(console, 'warn', () => {});
    const warnings = () => String(warn.mock.calls.map((call) => call.arguments));
    await join(t, 'warned', 'Ann', { awarenessKeyspace: undefined }).whenSynced();
    await join(t, 'warned', 'Bob', { awarenessKeyspace: 'missing' }).whenSynced();
    await eventually(t, () => warnings().includes('keyspace_unknown'));
    assert.match(warnings(), /set the option awarenessKeyspace/);

    // The cursors of a document that cannot be read need no warning, even if they fail first.
    const provider = join(t, 'warned', 'Eve', { awarenessKeyspace: 'early', connect: false });
    provider.client.watch = async function* (keyspace) {
      if (keyspace === 'docs') yield await setTimeout(100, { type: 'progress' });
      throw new DynamoError('forbidden', keyspace, 403);
    };
    provider.connect();
    await assert.rejects(provider.whenSynced(), { code: 'forbidden' });
    assert.doesNotMatch(warnings(), /early/);
  });
});
