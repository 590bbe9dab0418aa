// How the Yjs provider reads a stored value.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as Y from 'yjs';
import { Value } from '../dist/value.js';
import { readStored } from '../dist/yjs/updates.js';

const copyOf = (...updates) => {
  const doc = new Y.Doc();
  for (const update of updates) Y.applyUpdate(doc, update);
  return doc;
};

function withSiblings(...values) {
  const siblings = values.map((bytes) => ({ value_base64: Buffer.from(bytes).toString('base64'), deleted: false }));
  return new Value({ siblings });
}

/** Returns the updates of three edits. */
function edits() {
  const [doc, updates] = [new Y.Doc(), []];
  doc.on('update', (update) => updates.push(update));
  doc.getText().insert(0, `${'x'.repeat(1000)} tea 🍵`);
  doc.getText().insert(1007, ' and 🥛');
  doc.getText().delete(0, 1001);
  return updates;
}

test('a document applies only the insertions that it lacks, and all deletions', () => {
  const updates = edits();
  for (const stored of [Y.mergeUpdates(updates), Y.encodeStateAsUpdate(copyOf(...updates))]) {
    for (const known of [[], [0], [1], [0, 1], [0, 2], [0, 1, 2]]) {
      const doc = copyOf(...known.map((i) => updates[i]));
      const { update, news } = readStored(new Value({}, stored), doc);
      assert.deepEqual(update, stored);
      assert.ok(!known.includes(0) || news.length < 100, `${news.length} bytes after the edits ${known}`);
      Y.applyUpdate(doc, news);
      assert.equal(doc.getText().toString(), 'tea 🍵 and 🥛');
    }
  }
});

test('insertions behind a gap in the stored value are kept until it closes', () => {
  const [doc, updates] = [new Y.Doc(), []];
  doc.on('update', (update) => updates.push(update));
  for (const letter of 'abc') doc.getText().insert(doc.getText().length, letter);
  for (const known of [[], [0], [0, 1]]) {
    const reader = copyOf(...known.map((i) => updates[i]));
    Y.applyUpdate(reader, readStored(new Value({}, Y.mergeUpdates([updates[0], updates[2]])), reader).news);
    Y.applyUpdate(reader, updates[1]);
    assert.equal(reader.getText().toString(), 'abc');
  }
});

test('siblings that are no updates are skipped, also if only their end is damaged', () => {
  const [first, second, third] = edits();
  const doc = copyOf(first);
  const cut = Y.mergeUpdates([first, third]).slice(0, -1);
  const { update, news } = readStored(withSiblings(Buffer.from('{"a":1}'), first, cut, second), doc);
  Y.applyUpdate(doc, news);
  for (const each of [doc, copyOf(update)]) assert.match(each.getText().toString(), /^x{1000} tea 🍵 and 🥛$/u);
});
