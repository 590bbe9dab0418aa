// The form that edits the value of a key.
import { basisOf, write, textOf, utf8, Problem } from './api.js';
import { h, button, panel, act, size } from './ui.js';
import { attributeFields, attributesOf, hasValue } from './attributes.js';
import { formDraft, mayDiscard } from './drafts.js';
import { pretty, compact } from './json.js';
import { withLineEnds } from './lines.js';
import { overwrites } from './writes.js';

/** @typedef {import('./api.js').Value} Value */
/** @typedef {import('./api.js').Reading} Reading */
/**
 * What the page showed when the editor was opened. It is part of the draft, so it must be JSON.
 * @typedef {object} Opened
 * @property {import('./api.js').Basis} basis
 * @property {string} over the names of the versions that a save replaces
 * @property {Pick<Reading, 'status' | 'clockOffset'>} reader
 * @property {Pick<Value, 'type' | 'expires' | 'meta'> & {size: number, text: string | null}} value
 * @property {Pick<Value, 'expires' | 'meta'>} [latest] the attributes of the key's value as the page last saw it
 * @property {string[]} [typesOfJSON] the content types of the versions that are JSON objects or arrays
 * @property {string} [start] the text of the sibling that the user has started from
 * @property {Record<string, string[]>} sent the attributes of earlier attempts, by their idempotency key
 */

const editable = 1 << 20; // longer text slows the browser down: upload a file instead
const maxStarts = 8;

/** The text of a value, or null if it cannot be edited. @param {Value} value */
const editableText = ({ bytes, document }) => (bytes.length > editable || document ? null : textOf(bytes));
/** @param {string} type */
const isJSON = (type) => /[/+]json\s*(;|$)/i.test(type);
/** @param {string} text */
const beginsLikeJSON = (text) => /^\s*[[{]/.test(text);
/** @param {string} detail */
const invalid = (detail) => new Problem(0, { detail });

/** @param {Reading} reader @param {string} over @returns {Opened} */
export function openedOn(reader, over) {
  const { status, clockOffset, siblings } = reader;
  // Start empty if there are several siblings: saving a prefilled one by accident would delete the others.
  const only = status === 200 ? siblings[0] : null;
  const value = {
    type: siblings.find((s) => s.type)?.type ?? 'application/json',
    ...attributesOf(reader),
    size: only?.bytes.length ?? 0,
    text: only ? editableText(only) : '',
  };
  const isDocument = (/** @type {string} */ text) => beginsLikeJSON(text) && compact(text) !== null;
  const typesOfJSON = siblings.filter((s) => isDocument(editableText(s) ?? '')).map((s) => s.type);
  return { basis: basisOf(reader), over, reader: { status, clockOffset }, value, typesOfJSON, sent: {} };
}

/**
 * @typedef {object} Options
 * @property {string} keyspace
 * @property {string} key
 * @property {Opened} opened
 * @property {import('./drafts.js').Place} place
 * @property {import('./key.js').Sibling[]} siblings
 * @property {ReturnType<typeof import('./writes.js').writer>} submit
 * @property {() => void} closed called when the draft is saved or discarded
 * @property {() => void} cancelled called after `closed` if it is discarded
 */

/** @param {Options} options */
export function editor({ keyspace, key, opened, place, siblings, submit, closed, cancelled }) {
  const { over, reader, value } = opened;
  const { text } = value;
  const isCompact = text !== null && compact(text) === text; // formatted for editing, saved in compact form again
  const area = h('textarea', {
    name: 'value',
    'aria-label': 'New value',
    spellcheck: 'false',
    value: isCompact ? pretty(text) : (text ?? ''),
  });
  const type = h('input', { name: 'type', value: value.type, size: 24, spellcheck: 'false' });
  // A draft has no file, so it must not have the type of one.
  const fileType = h('input', { size: 24, spellcheck: 'false' });
  const typeLabel = h('label', 'Content type ', type);
  const file = h('input', { type: 'file', required: text === null, onchange: chooseFile });
  const removeButton = button('Remove file', removeFile, { hidden: true });
  const { fields, entered, edited } = attributeFields(value, reader);
  const policy = h('p.soft');
  const changed = h('p.note.warn', { hidden: true, role: 'status' });
  const room = h('div.room', policy, changed);
  let isWarned = false;
  let mergesExactly = false;
  let overwritesOthers = false;
  let isGone = false;
  /** The read that has found the value expired, if a save can no longer be merged. @type {Reading | null} */
  let afterExpiry = null;

  function chooseFile() {
    const chosen = file.files?.[0];
    // Browsers know few types. Another file for a binary value probably has the type of that value.
    const unknown = text === null ? value.type : 'application/octet-stream';
    fileType.value = draft.edits().type ?? (chosen?.type || unknown);
    typeLabel.replaceChildren('Content type ', chosen ? fileType : type);
    area.hidden = !!chosen;
    removeButton.hidden = !chosen;
  }

  function removeFile() {
    file.value = '';
    chooseFile();
    file.focus();
  }

  /** The bytes to save, and their type. */
  async function content() {
    const chosen = file.files?.[0] && new Uint8Array(await file.files[0].arrayBuffer());
    const contentType = (chosen ? fileType : type).value;
    if (!chosen && reader.status === 300 && !area.value.trim())
      throw invalid('The editor is empty. Start from a sibling, or enter the merged value.');
    // Clients such as "curl -d" store JSON with another content type.
    const wasJSON = !chosen && opened.typesOfJSON?.includes(contentType) && beginsLikeJSON(area.value);
    if ((isJSON(contentType) || wasJSON) && compact(chosen ? (textOf(chosen) ?? '') : area.value) === null)
      throw invalid('The value is not valid JSON. Correct it, or change the content type.');
    const typed = () => (isCompact && compact(area.value)) || withLineEnds(area.value, opened.start ?? text ?? '');
    return { bytes: chosen ?? utf8(typed()), contentType };
  }

  /** Text that is typed during a save would be lost when the editor closes. @param {boolean} isLocked */
  function lock(isLocked) {
    for (const field of form.querySelectorAll('input, textarea')) field.toggleAttribute('readonly', isLocked);
  }

  /**
   * The fields that the user has left alone stand for the attributes of the value that a save replaces. Another client
   * may have renewed that since the editor was opened.
   * @param {import('./api.js').Basis} basis
   */
  function attributesFor(basis) {
    const isConcurrent = basis.etag === undefined && !overwritesOthers;
    if (isConcurrent) return mergesExactly && !isGone && reader.status !== 300 ? edited(value) : entered(value);
    const replaced = opened.latest ?? value;
    return basis.overwrites && opened.latest ? edited(replaced) : entered(replaced);
  }

  /** @param {import('./api.js').Basis} basis */
  async function send(basis) {
    const [{ bytes, contentType }, attributes] = [await content(), attributesFor(basis)];
    const { ttl, meta } = draft.edits();
    const own = JSON.stringify([ttl, meta]);
    const sent = (opened.sent[basis.id] ??= []);
    sent.push(own);
    draft.keep();
    lock(true);
    try {
      const response = await write(keyspace, key, bytes, contentType, basis, attributes);
      // The node compares a retry with its first attempt, but not their attributes.
      if (response.headers.has('Idempotent-Replayed') && sent.some((other) => other !== own))
        throw new Problem(422, { code: 'idempotency_key_reused' });
      return response;
    } catch (e) {
      if (e instanceof Problem && !e.maybeStored) sent.pop();
      lock(false);
      throw e;
    }
  }

  /** @type {import('./writes.js').Write} */
  const save = { verb: 'Save', seen: opened, send, stored: closed };
  function saveAsShown() {
    if (afterExpiry) [opened.basis, afterExpiry, isWarned] = [basisOf(afterExpiry), null, false];
    return submit(save, { isWarned });
  }

  async function cancel() {
    if (!(await mayDiscard(draft.isChanged()))) return;
    closed();
    cancelled();
  }

  /** @param {import('./key.js').Sibling} sibling */
  function startButton({ node, value: sibling }) {
    const start = sibling && !sibling.deleted ? editableText(sibling) : null;
    if (!sibling || start === null) return null;
    const layout = (/** @type {string} */ t) => (pretty(t) ?? t).replace(/\r\n?/g, '\n');
    const use = async () => {
      if (!(await mayDiscard(area.value !== '' && area.value !== layout(opened.start ?? '')))) return;
      opened.start = start;
      area.value = layout(start);
      type.value = sibling.type;
      draft.keep();
      area.focus();
    };
    return button(node.name, act(use));
  }

  const noText = value.size > editable ? `The value has ${size(value.size)}` : 'The value is not text';
  const form = h(
    'form.stack',
    { onsubmit: act(saveAsShown) },
    text === null ? h('p', `${noText}. Upload a file instead.`) : area,
    reader.status === 300 && h('p.row', 'Start from', siblings.slice(-maxStarts).map(startButton)),
    h('p.row', typeLabel, h('label', 'or upload ', file), removeButton),
    fields,
    room,
    h('p.row', h('button.main', 'Save'), button('Cancel', act(cancel))),
  );
  const draft = formDraft(form, place, opened);

  /**
   * Says what a save would do now.
   * @param {Api.Keyspace} options
   * @param {boolean} isOutdated
   * @param {Reading} current
   * @param {boolean} hasExpired
   */
  function update(options, isOutdated, current, hasExpired) {
    overwritesOthers = overwrites(options);
    mergesExactly = options.conflict === 'resolver' && !!options.ancestors;
    isGone = current.status === 404; // the deadline of another write may have passed
    afterExpiry = isOutdated && isGone && hasExpired && mergesExactly && !overwritesOthers ? current : null;
    const [concurrent, afterChange] = effects(options);
    const effect = afterExpiry ? 'Its value has expired, so saving creates it anew.' : afterChange;
    setText(policy, over ? concurrent : 'This is the first version of the key.');
    setText(changed, `The key has changed since you opened the editor. ${effect}`);
    room.dataset.note = changed.textContent ?? '';
    changed.hidden = !isOutdated;
    policy.hidden = isOutdated;
    isWarned = isOutdated && !overwritesOthers;
    if (isGone) delete opened.latest;
    else if (hasValue(reader) && hasValue(current)) opened.latest = attributesOf(current);
    save.keepsAttributes = !!opened.latest;
  }

  return { element: panel(over ? `Replace ${over}` : 'Write a value', form), save, update };
}

/** Leaves an equal text alone, which a screen reader would announce again. @param {Element} e @param {string} text */
function setText(e, text) {
  if (e.textContent !== text) e.textContent = text;
}

/** What becomes of a concurrent write: in general, and once there is one. @param {Api.Keyspace} options */
function effects(options) {
  if (overwrites(options))
    return [
      'Your value is saved only if the key has not changed in the meantime.',
      'Saving asks before it overwrites that change.',
    ];
  return options.conflict === 'resolver'
    ? ['A concurrent write is merged with your change.', 'Saving merges both changes.']
    : ['A concurrent write is kept as a sibling.', 'Saving creates a sibling.'];
}
