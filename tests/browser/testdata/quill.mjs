// Random edits in three editors of the example, which exchange their updates late.
import Quill, { Delta } from 'quill';
import { Awareness } from 'y-protocols/awareness';
import * as Y from 'yjs';
import { bind, contentOf, createQuill } from '../../../examples/text-editor/web/quill.js';

const LINE_FORMATS = [
  ['header', 1],
  ['header', 2],
  ['header', false],
  ['list', 'bullet'],
  ['list', 'ordered'],
  ['list', false],
  ['indent', 1],
  ['blockquote', true],
  ['code-block', true],
];

/** @param {Uint8Array} update @param {number} clientID */
function openEditor(update, clientID) {
  const doc = new Y.Doc();
  doc.clientID = clientID;
  Y.applyUpdate(doc, update);
  const parent = document.body.appendChild(document.createElement('div'));
  parent.hidden = true; // saves the time of layouts
  const quill = createQuill(parent, false);
  bind(quill, doc, new Awareness(doc));
  doc.on('destroy', () => parent.remove());
  return { doc, quill };
}

/** Returns a function that returns a number below its argument. @param {number} state the seed */
function randomOf(state) {
  return (n) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return (state >>> 8) % n;
  };
}

/** Returns "" if all editors end with the stored text and equal formats, also a newly opened one. @param {number} seed */
window.editAtRandom = async (seed) => {
  const below = randomOf(seed);
  const first = new Y.Doc();
  first.clientID = 9;
  const end = seed % 2 ? '\n' : 'x'; // concurrent deletes can take the final line end
  contentOf(first).applyDelta([{ insert: 'T' }, { insert: '\n', attributes: { header: 1 } }, { insert: end }]);
  const editors = [1, 2, 3].map((id) => openEditor(Y.encodeStateAsUpdate(first), id));
  const send = (from, to) => Y.applyUpdate(to.doc, Y.encodeStateAsUpdate(from.doc));
  for (let step = 0; step < 25; step++) {
    const editor = editors[below(3)];
    const { quill } = editor;
    const index = below(quill.getLength());
    const length = Math.min(1 + below(4), quill.getLength() - 1 - index);
    [
      () => quill.insertText(index, String.fromCharCode(97 + step), Quill.sources.USER),
      () => quill.insertText(index, String.fromCharCode(65 + step), Quill.sources.USER),
      () => quill.insertText(index, '\n', Quill.sources.USER),
      () => quill.deleteText(index, length, Quill.sources.USER),
      () => quill.formatText(index, length, 'bold', below(3) > 0, Quill.sources.USER),
      () => quill.formatLine(index, length, ...LINE_FORMATS[below(LINE_FORMATS.length)], Quill.sources.USER),
      () => quill.history.undo(),
      () => send(editors[below(3)], editor),
    ][below(8)]();
    await Promise.resolve();
  }
  for (const from of [...editors, ...editors]) for (const to of editors) send(from, to);
  await Promise.resolve();
  editors.push(openEditor(Y.encodeStateAsUpdate(editors[0].doc), 4));
  const stored = contentOf(editors[0].doc).toString();
  const contents = editors.map(({ quill }) => quill.getContents());
  const hasText = editors[0].quill.getText() === (stored.endsWith('\n') ? stored : `${stored}\n`);
  for (const { doc } of editors) doc.destroy();
  const areEqual = contents.every((content) => content.diff(contents[0]).length() === 0);
  return hasText && areEqual
    ? ''
    : [stored, ...contents.map(({ ops }) => ops)].map((x) => JSON.stringify(x)).join('\n');
};

/** Returns the text and the formats of each line of an editor. @param {Quill} quill */
function linesOf(quill) {
  const lines = [];
  quill.getContents().eachLine(({ ops }, formats) => {
    lines.push(JSON.stringify([ops.map(({ insert }) => insert).join(''), formats]));
  });
  return lines;
}

/** Returns "" if edits of two lines in the middle leave all other lines as they were. @param {number} seed */
window.editTwoLinesAtRandom = async (seed) => {
  const below = randomOf(seed);
  const kinds = [{}, {}, { list: 'bullet' }, { list: 'bullet' }, { list: 'ordered' }, { header: 1 }];
  const lines = ['one', 'two', 'three', 'four', 'five', 'six', 'seven', 'eight'].map((word) => (below(4) ? word : ''));
  const first = new Y.Doc();
  first.clientID = 9;
  contentOf(first).applyDelta(
    lines.flatMap((insert) => [{ insert }, { insert: '\n', attributes: { ...kinds[below(kinds.length)] } }]),
  );
  const editors = [1, 2, 3].map((id) => openEditor(Y.encodeStateAsUpdate(first), id));
  const [start, rest] = [lines.slice(0, 2), lines.slice(4)].map((part) => part.join('\n').length + 1);
  const untouched = (quill) => String([...linesOf(quill).slice(0, 2), ...linesOf(quill).slice(-4)]);
  const want = untouched(editors[0].quill);
  const before = linesOf(editors[0].quill);
  const send = (from, to) => Y.applyUpdate(to.doc, Y.encodeStateAsUpdate(from.doc));
  for (let step = 0; step < 8; step++) {
    const editor = editors[below(3)];
    const { quill } = editor;
    const last = quill.getLength() - rest - 1;
    const index = below(2) ? last : start + below(last - start + 1);
    const enter = new Delta().retain(index).insert('\n', quill.getFormat(index));
    [
      () => quill.insertText(index, 'x', Quill.sources.USER),
      () => quill.updateContents(enter, Quill.sources.USER),
      () => quill.deleteText(index, Math.min(1 + below(4), last - index), Quill.sources.USER),
      () => quill.formatLine(index, 0, ...LINE_FORMATS[below(6)], Quill.sources.USER),
      () => quill.formatLine(index, 0, 'list', false, Quill.sources.USER),
      () => send(editors[below(3)], editor),
    ][below(6)]();
    await Promise.resolve();
  }
  // All editors get the edits at once, so that each makes its own repair.
  let updates = [];
  for (let round = 0; round === 0 || new Set(updates.map(String)).size > 1; round++) {
    if (round > 10) return 'the repairs do not end';
    for (const update of updates) for (const { doc } of editors) Y.applyUpdate(doc, update);
    await Promise.resolve();
    updates = editors.map(({ doc }) => Y.encodeStateAsUpdate(doc));
  }
  editors.push(openEditor(updates[0], 4));
  const wrong = editors.find(({ quill }) => untouched(quill) !== want);
  const result = wrong ? `${before}\n${linesOf(wrong.quill)}` : '';
  for (const { doc } of editors) doc.destroy();
  return result;
};
