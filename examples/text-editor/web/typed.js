// The editor's binding replaces a paragraph to turn it into a heading or a list. Text that another user types into
// it at the same time is deleted with it. So each browser keeps a copy of the paragraphs that its user has typed in.
import * as Y from 'yjs';
import { contentOf } from './library.js';

export class TypedParagraphs {
  #copies;
  /** The paragraphs of the document, by their ID. */
  #current;

  /** @param {Y.Doc} doc @param {Y.Map<string>} copies is stored in this browser only */
  constructor(doc, copies) {
    this.#copies = copies;
    this.#current = paragraphsOf(doc);
    doc.on('update', (_update, _origin, _doc, { local }) => this.#compare(paragraphsOf(doc), local));
  }

  /** The paragraphs that others have replaced or removed, as pairs of an ID and a text. */
  get lost() {
    return [...this.#copies].filter(([id, text]) => !this.#current.has(id) && text.trim());
  }

  discardLost() {
    for (const [id] of this.lost) this.#copies.delete(id);
  }

  /** @param {Map<string, string>} now @param {boolean} isOwnEdit */
  #compare(now, isOwnEdit) {
    const before = this.#current;
    this.#current = now;
    const changed = [...now].filter(([id, text]) => text !== before.get(id));
    for (const [id, text] of isOwnEdit ? changed : []) this.#copies.set(id, text);
    for (const [id, text] of before) {
      if (now.has(id) || !this.#copies.has(id)) continue;
      const hasMoved = changed.some(([, other]) => other.includes(text));
      if (isOwnEdit || hasMoved) this.#copies.delete(id);
      else this.#copies.set(id, text);
    }
  }
}

/** @param {Y.Doc} doc */
function paragraphsOf(doc) {
  /** @type {Map<string, string>} */
  const paragraphs = new Map();
  for (const node of contentOf(doc).createTreeWalker(() => true)) {
    if (!(node instanceof Y.XmlText)) continue;
    const { type: id } = Y.createRelativePositionFromTypeIndex(node, 0);
    /** @type {{ insert: string }[]} */
    const pieces = node.toDelta();
    paragraphs.set(JSON.stringify(id), pieces.map(({ insert }) => insert).join(''));
  }
  return paragraphs;
}
