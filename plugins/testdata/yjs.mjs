// The reference for TestYjsAgainstNPM and TestContentAgainstNPM. It reads a request as JSON on standard input, and prints the answer.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import * as Y from 'yjs';

const encode = (update) => Buffer.from(update).toString('base64');

function load(updates) {
  const doc = new Y.Doc();
  for (const update of updates) {
    doc.transact((transaction) => {
      Y.applyUpdate(doc, Buffer.from(update, 'base64'));
      transaction.local = true; // or Yjs would tidy up formats, which is a new edit
    });
  }
  return doc;
}

/** Reports whether a position in a text is between two characters. */
function isBoundary(text, at) {
  const units = text.toDelta().map(({ insert }) => (typeof insert === 'string' ? insert : ' '));
  return !/[\udc00-\udfff]/.test(units.join('').charAt(at));
}

/** Returns the updates of editors that work concurrently and sometimes exchange their edits. */
function history(seed) {
  let state = seed;
  const below = (n) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * n);
  };
  const pick = (list) => list[below(list.length)];
  const words = () => pick(['a', 'tea ', 'é', '日本語', '😀', '😀😎', 'x👩‍👩‍👧y', '\ufffd', '\ufeff', 'a longer text']);
  const plain = () =>
    pick([null, true, 0, -7, 1.5, 0.1, 2 ** 40, words(), [1, [words()]], { b: 1, a: { c: words() } }]);
  const shared = () => new (pick([Y.Text, Y.Map, Y.Array, Y.XmlFragment]))();
  const subdocument = () => new Y.Doc({ guid: `doc${below(1e9)}` });
  const value = () => pick([plain, plain, plain, shared, shared, subdocument, () => Uint8Array.of(0, below(256))])();

  function edit(type) {
    const children = type instanceof Y.Map ? [...type.values()] : type instanceof Y.Text ? [] : type.toArray();
    const nested = children.filter((child) => child instanceof Y.AbstractType);
    if (nested.length > 0 && below(2)) return edit(pick(nested));
    if (type instanceof Y.Map) return below(4) ? type.set(pick(['k', 'l', '😀']), value()) : type.delete('k');
    const at = below(type.length + 1); // may be inside a surrogate pair
    const count = Math.min(1 + below(4), type.length - at);
    if (below(4) === 0) return type.delete(at, count);
    if (type instanceof Y.Array) return type.insert(at, below(2) ? [value()] : [plain(), plain(), value()]);
    if (type instanceof Y.XmlElement && below(3) === 0) return type.setAttribute('class', words());
    if (type instanceof Y.XmlFragment)
      return type.insert(at, [below(2) ? new Y.XmlText(words()) : new Y.XmlElement('p')]);
    // Formatting half of a pair can split it without an update. Yjs itself then does not converge.
    const wholeCharacters = isBoundary(type, at) && isBoundary(type, at + count);
    if (below(6) === 0 && wholeCharacters) return type.format(at, count, { [pick(['bold', 'link'])]: plain() });
    if (below(12) === 0) return type.insertEmbed(at, { image: words() });
    return type.insert(pick([at, type.length]), words());
  }

  const updates = [];
  const editors = [1, 200, 2 ** 32 - 1, 2 ** 53 - 1].slice(below(3)).map((clientID) => {
    const doc = Object.assign(new Y.Doc({ gc: below(4) > 0 }), { clientID });
    const roots = [doc.getText('text'), doc.getMap('map'), doc.getArray('array'), doc.getXmlFragment('xml')];
    doc.on('update', (update) => updates.push(update));
    return { doc, roots, undo: below(3) === 0 && new Y.UndoManager(roots, { captureTimeout: 0 }) };
  });
  for (let steps = 10 + below(150); steps > 0; steps--) {
    const { doc, roots, undo } = pick(editors);
    const action = below(20);
    if (action < 3) Y.applyUpdate(doc, Y.encodeStateAsUpdate(pick(editors).doc, Y.encodeStateVector(doc)), 'remote');
    else if (action === 3) updates.push(Y.encodeStateAsUpdate(doc));
    else if (action === 4 && undo) undo.undo();
    else doc.transact(() => [0, 0, 0].slice(below(3)).map(() => edit(pick([roots[0], ...roots]))));
  }
  return [...updates, ...editors.map(({ doc }) => Y.encodeStateAsUpdate(doc))].map(encode);
}

/** Returns all that an application can see of a value. */
function view(value) {
  if (value instanceof Y.Doc) return value.guid;
  if (value instanceof Y.Text) return value.toDelta();
  if (value instanceof Y.Map) return Object.fromEntries([...value].map(([key, child]) => [key, view(child)]));
  if (!(value instanceof Y.AbstractType)) return value;
  return [value.nodeName, value.getAttributes?.(), value.toArray().map(view)];
}

function contents(doc) {
  const roots = [doc.getText('text'), doc.getMap('map'), doc.getArray('array'), doc.getXmlFragment('xml')];
  return [roots.map(view), Y.decodeStateVector(Y.encodeStateVector(doc))];
}

/** Returns a value in the form of package node/model/valuediff/yjs. */
function shown(value) {
  const children = () => value.toArray().map(shown);
  if (value instanceof Y.Doc) return value.guid;
  if (value instanceof Uint8Array) return `0x${Buffer.from(value).toString('hex')}`;
  if (value instanceof Y.Text)
    return value
      .toDelta()
      .map(({ insert }) => (typeof insert === 'string' ? insert : '\ufffc'))
      .join('');
  if (value instanceof Y.Map) return Object.fromEntries([...value].map(([key, child]) => [key, shown(child)]));
  if (value instanceof Y.XmlElement) {
    const attributes = Object.entries(value.getAttributes()).map(([name, text]) => ` ${name}="${text}"`);
    return `<${value.nodeName}${attributes.join('')}>${children().join('')}</${value.nodeName}>`;
  }
  if (value instanceof Y.XmlFragment) return children().join('\n');
  return value instanceof Y.Array ? children() : value;
}

/** Returns the final document of a history, and its root types that have content. */
function finalDocument(seed) {
  const update = encode(Y.encodeStateAsUpdate(load(history(seed))));
  const doc = load([update]);
  const roots = {
    text: doc.getText('text'),
    map: doc.getMap('map'),
    array: doc.getArray('array'),
    xml: doc.getXmlFragment('xml'),
  };
  const hasContent = (type) => {
    for (let item = type._start; item; item = item.right) if (!item.deleted) return true;
    return type._map.size > 0;
  };
  const used = Object.entries(roots).filter(([, type]) => hasContent(type));
  return { update, content: Object.fromEntries(used.map(([name, type]) => [name, shown(type)])) };
}

const request = JSON.parse(readFileSync(0, 'utf8'));
for (const { name, got, want } of request.compare ?? []) {
  try {
    const doc = load(got);
    if (want) assert.deepEqual(contents(doc), contents(load(want)));
  } catch (error) {
    console.error(`${name}: ${error.stack}`);
    process.exitCode = 1;
  }
}
const documents = request.documents && Array.from({ length: request.documents }, (_, i) => finalDocument(i + 1));
console.log(JSON.stringify(documents ?? (request.seeds ?? []).map(history)));
