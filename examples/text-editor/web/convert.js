// Earlier versions of this page used TipTap, which keeps a document in a tree of Yjs types. Its conversion inserts the
// whole text, so only one browser may make it. The tree stays, because another browser may have unsent edits of it.
/** @import { Client } from 'dynamo-client' */
import { DynamoError } from 'dynamo-client';
import { Delta } from 'quill';
import * as Y from 'yjs';
import { KEYSPACE } from './library.js';
import { contentOf } from './quill.js';

/** @typedef {Record<string, unknown>} Formats */

/** @param {Y.Doc} doc */
export const treeOf = (doc) => doc.getXmlFragment('default');

/**
 * Its entry "tree" has the tree as it was last converted, as the JSON of a delta. That is a third copy of the text, so
 * it is compressed.
 * @param {Y.Doc} doc
 * @returns {Y.Map<Uint8Array<ArrayBuffer>>}
 */
const recordOf = (doc) => doc.getMap('converted');

/** @param {BlobPart} data @param {CompressionStream | DecompressionStream} stream */
const through = (data, stream) => new Response(new Blob([data]).stream().pipeThrough(stream));

/** Returns the tree as it was last converted. @param {Y.Doc} doc */
async function baseOf(doc) {
  const record = recordOf(doc).get('tree');
  return new Delta(record ? await through(record, new DecompressionStream('deflate')).json() : []);
}

/** Reports whether a document has only a tree. @param {Y.Doc} doc */
export const isUnconverted = (doc) => treeOf(doc).length > 0 && !recordOf(doc).has('tree');

/**
 * Adds to the stored text what the stored tree has gained since its last conversion. It does nothing if another
 * browser has done that.
 * @param {Client} client
 * @param {string} key
 */
export async function convert(client, key) {
  for (;;) {
    const value = await client.get(KEYSPACE, key, { sloppy: false });
    const update = value.found && (await conversionOf(value.bytes()));
    if (!update) return;
    try {
      const options = { contentType: 'application/octet-stream', ifMatch: value.etag ?? '"unknown"', sloppy: false };
      await client.apply(KEYSPACE, key, update, options);
      return;
    } catch (error) {
      if (!(error instanceof DynamoError && error.code === 'precondition_failed')) throw error;
    }
  }
}

/** Reports whether the text lacks something of the tree. @param {Y.Doc} doc */
export async function needsConversion(doc) {
  if (isUnconverted(doc)) return true;
  return treeOf(doc).length > 0 && JSON.stringify(await baseOf(doc)) !== JSON.stringify(deltaOf(treeOf(doc)));
}

/** Returns the update that converts a stored document, if it needs one. @param {Uint8Array} stored */
async function conversionOf(stored) {
  const doc = new Y.Doc();
  Y.applyUpdate(doc, stored);
  if (!(await needsConversion(doc))) return undefined;
  const state = Y.encodeStateVector(doc);
  const base = await baseOf(doc);
  const tree = deltaOf(treeOf(doc));
  const text = new Delta(contentOf(doc).toDelta());
  const record = await through(JSON.stringify(tree.ops), new CompressionStream('deflate')).arrayBuffer();
  recordOf(doc).set('tree', new Uint8Array(record));
  contentOf(doc).applyDelta(base.diff(text).transform(base.diff(tree), true).ops);
  return Y.encodeStateAsUpdate(doc, state);
}

/**
 * Returns the lines of a node in Quill's form.
 * @param {Y.XmlFragment} node
 * @param {Formats} line the formats that its parents give to each line
 * @param {Delta} delta takes the lines
 */
export function deltaOf(node, line = {}, delta = new Delta()) {
  for (const child of node.toArray()) {
    if (child instanceof Y.XmlText) {
      for (const { insert, attributes } of child.toDelta()) insertText(delta, insert, inlineFormats(attributes), line);
    } else if (child instanceof Y.XmlElement) {
      const formats = lineFormats(child, line);
      deltaOf(child, formats, delta);
      if (child.nodeName === 'horizontalRule') delta.insert('———');
      if (!['bulletList', 'orderedList', 'listItem', 'blockquote'].includes(child.nodeName))
        delta.insert('\n', formats);
    }
  }
  return delta;
}

/** @param {Delta} delta @param {string} text @param {Formats} inline @param {Formats} line */
function insertText(delta, text, inline, line) {
  text.split(/\r\n?|\n/).forEach((piece, i) => {
    if (i > 0) delta.insert('\n', line);
    delta.insert(piece, inline);
  });
}

/** @param {Record<string, { href?: string }>} marks @returns {Formats} */
function inlineFormats(marks = {}) {
  return Object.fromEntries(Object.entries(marks).map(([name, mark]) => [name, mark.href ?? true]));
}

/** A line of Quill has one kind, so the innermost counts. @param {Y.XmlElement} node @param {Formats} outer @returns {Formats} */
function lineFormats(node, outer) {
  const indent = outer.list ? { indent: Number(outer.indent ?? 0) + 1 } : {};
  switch (node.nodeName) {
    case 'heading':
      return { header: Number(node.getAttribute('level') ?? 1) };
    case 'bulletList':
      return { list: 'bullet', ...indent };
    case 'orderedList':
      return { list: 'ordered', ...indent };
    case 'blockquote':
      return { blockquote: true };
    case 'codeBlock':
      return { 'code-block': 'plain' };
    default:
      return outer;
  }
}
