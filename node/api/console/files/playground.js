// Playground: merges a stored conflict, or values that the user edits. Nothing is stored.
import { tryMerge, tryStored, read, keyText, textOf, utf8, messageOf, plain, sentence } from './api.js';
import { resolverOutput } from './changes.js';
import { pretty } from './json.js';
import { h, button, panel, valueView, forms, count, micros } from './ui.js';

/** @typedef {import('./api.js').Value} Value */
/** @typedef {import('./api.js').Trial} Trial */
/**
 * The module that merges. Without sha256, the active version.
 * @typedef {{name: string, sha256?: string}} Module
 */

const maxSiblings = 8;
/** Longer values are shown, but cannot be edited. */
const maxEditableBytes = 100_000;

/** A value that the user typed. A later position is a newer write. @param {string} text @param {number} position */
const typed = (text, position) => ({
  bytes: utf8(text),
  type: '',
  time: new Date(1e12 + position * 1000).toISOString(),
  deleted: false,
});

/**
 * @param {string} keyspace
 * @param {AbortSignal} signal
 * @param {() => Module | null} module
 * @param {() => boolean} usesBase whether merges for clients can have a base
 */
export function playground(keyspace, signal, module, usesBase) {
  const chooser = h('select', { onchange: () => choose(chooser.value) }, h('option', { value: '' }, 'an example'));
  const origin = h('p.soft');
  const fields = h('div.cards.sides');
  const result = h('div.result', { role: 'status' });
  const which = h('span.soft');
  /** The stored key that the values come from, or '' for an example. */
  let key = '';
  /** Whether the values are still those of the stored key. The node then merges the key itself, with its history. */
  let isStored = false;
  /** Null if the base is unknown. It is deleted if the key had no value. @type {Value | null} */
  let base = null;
  /** @type {Value[]} */
  let siblings = [];
  /** @type {{siblings: string[], base?: string}} */
  let example = { siblings: [] };
  let moduleId = '';
  let timer = 0;
  let running = new AbortController();

  // Merging

  async function merge() {
    const current = running;
    const cancel = AbortSignal.any([current.signal, signal]);
    try {
      const shown = await (isStored ? mergeStored(cancel) : mergeEdited(cancel));
      if (!cancel.aborted) result.replaceChildren(h('div.stack', shown));
    } catch (e) {
      if (!cancel.aborted) result.replaceChildren(h('p.note.bad', messageOf(e)));
    }
    if (!cancel.aborted) result.ariaBusy = null;
  }
  function mergeSoon() {
    running.abort();
    running = new AbortController();
    clearTimeout(timer);
    if (!isStored && !siblings.length) return; // the page has not filled the playground yet
    result.ariaBusy = 'true';
    timer = setTimeout(merge, 250);
  }
  const noResolver = () => h('p.soft', 'No resolver is active. Test one to see a merged value.');

  /** @param {AbortSignal} cancel @returns {Promise<Child>} */
  async function mergeStored(cancel) {
    const used = module();
    if (!used) {
      const stored = await read(keyspace, key, { raw: true, signal: cancel });
      cancel.throwIfAborted();
      show(stored.siblings, null, 'These are the stored siblings.');
      return noResolver();
    }
    const { trial, inputs } = await tryStored(keyspace, key, used.sha256, cancel);
    const now = used.sha256 ? await read(keyspace, key, { signal: cancel }) : null;
    cancel.throwIfAborted();
    show(inputs.siblings, inputs.base, describe(inputs));
    if (!now) return outcome(trial);
    const merged = now.status === 200 && valueView(now.siblings[0], 'Value that clients get now');
    return h(
      'div.cards',
      h('div.card', h('h3', 'With the candidate'), outcome(trial)),
      h('div.card', h('h3', 'Clients get now'), merged || h('p', now.status === 300 ? 'The siblings.' : 'No value.')),
    );
  }

  /** @param {AbortSignal} cancel @returns {Promise<Child>} */
  async function mergeEdited(cancel) {
    const used = module();
    if (!used) return noResolver();
    const attempt = (/** @type {Value[]} */ values) => tryMerge(keyspace, key, values, base, used.sha256, cancel);
    if (!base) return outcome(await attempt(siblings));
    // With a base, a resolver gets two values at a time.
    let trial = await attempt(siblings.slice(0, 2));
    for (const next of siblings.slice(2)) {
      if (trial.status !== 'value' && trial.status !== 'deleted') break;
      const earlier = trial;
      trial = await attempt([earlier.value, next]);
      trial.output = [earlier.output, trial.output].filter(Boolean).join('\n');
      trial.warning ??= earlier.warning;
    }
    const unused = h('p.note.warn', 'This keyspace has no ancestors, so clients get the merge with an unknown base.');
    return [outcome(trial), !usesBase() && unused];
  }

  // Values

  /** @param {Value[]} values @param {Value | null} ancestor @param {string} text where they come from */
  function show(values, ancestor, text) {
    [siblings, base] = [values, ancestor];
    origin.replaceChildren(text);
    fields.replaceChildren(baseField(), ...siblings.map(siblingField));
  }
  /** @param {string} chosen */
  function choose(chosen) {
    key = chooser.value = chosen;
    isStored = !!key;
    const ancestor = example.base === undefined ? null : typed(example.base, -1);
    if (isStored) origin.replaceChildren('Loading.');
    else show(example.siblings.map(typed), ancestor, 'Edit the values to see their merge. Nothing is stored.');
    mergeSoon();
  }
  function edited() {
    if (isStored) {
      const reload = button('Load the stored values again', () => choose(key));
      origin.replaceChildren('You have edited the values. Nothing is stored. ', reload);
    }
    isStored = false;
    mergeSoon();
  }

  /** A field that changes `value` in place. Until then, it keeps the stored bytes. @param {Value} value @param {string} label */
  function editor(value, label) {
    const isEditable = value.bytes.length <= maxEditableBytes && forms(value).includes('text');
    if (!isEditable) return valueView(value, label);
    const text = textOf(value.bytes) ?? '';
    const oninput = () => {
      value.bytes = utf8(area.value);
      edited();
    };
    const area = h('textarea', { 'aria-label': label, spellcheck: 'false', value: pretty(text) ?? text, oninput });
    area.hidden = value.deleted;
    return area;
  }
  function baseField() {
    const value = base ?? typed('', -1);
    const field = editor(value, 'Base');
    const kinds = { value: 'a value', none: 'no value (new key)', unknown: 'unknown' };
    const kind = !base ? 'unknown' : base.deleted ? 'none' : 'value';
    const onchange = () => {
      value.deleted = select.value === 'none';
      base = select.value === 'unknown' ? null : value;
      field.hidden = select.value !== 'value';
      edited();
    };
    const options = Object.entries(kinds).map(([k, text]) => h('option', { value: k, selected: k === kind }, text));
    const select = h('select', { 'aria-label': 'Kind of base', onchange }, options);
    field.hidden = kind !== 'value';
    return h('div.input', h('div.row.between', h('h3', 'Base'), select), field);
  }
  /** @param {Value} value @param {number} i */
  function siblingField(value, i) {
    const label = `Sibling ${i < 26 ? String.fromCharCode(97 + i) : i + 1}`;
    const field = editor(value, label);
    const onchange = () => {
      value.deleted = field.hidden = deleted.checked;
      edited();
    };
    const deleted = h('input', {
      type: 'checkbox',
      'aria-label': `${label} is deleted`,
      checked: value.deleted,
      onchange,
    });
    return h('div.input', h('div.row.between', h('h3', label), h('label', deleted, 'deleted')), field);
  }

  function add() {
    const last = siblings.at(-1);
    if (!last || siblings.length >= maxSiblings) return;
    const newest = Math.max(...siblings.map((s) => Date.parse(s.time)));
    const copy = { ...last, time: new Date(newest + 1000).toISOString() };
    fields.append(siblingField(copy, siblings.push(copy) - 1));
    edited();
  }
  function remove() {
    if (siblings.length <= 2) return;
    siblings.pop();
    fields.lastChild?.remove();
    edited();
  }

  return {
    /** Sets the example, and shows it unless a stored key is chosen. @param {string[]} values @param {string} [ancestor] */
    fill(values, ancestor) {
      example = { siblings: values, base: ancestor };
      if (!key) choose('');
    },
    hasExample: () => example.siblings.length > 0,
    choose,
    /** Offers stored keys. @param {string[]} keys */
    offer(keys) {
      const all = [...new Set([key, ...keys])].filter(Boolean);
      const options = all.map((k) => h('option', { value: k }, `the conflict of ${keyText(k).slice(0, 60)}`));
      chooser.replaceChildren(chooser.options[0], ...options);
      chooser.value = key;
    },
    /** Merges again if another module is used now. */
    update() {
      const used = module();
      which.textContent = used ? ` by ${used.name}` : '';
      const id = JSON.stringify(used);
      if (id === moduleId) return;
      moduleId = id;
      mergeSoon();
    },
    panel: () =>
      panel(
        'Playground',
        h(
          'div.row.between',
          h('label', 'Values of ', chooser),
          h('span.row', button('Add sibling', add), button('Remove sibling', remove)),
        ),
        origin,
        fields,
        h('h3', 'Merged', which),
        result,
      ),
  };
}

/** @param {{siblings: Value[], calls: number}} inputs */
function describe({ siblings, calls }) {
  if (siblings.length < 2) return 'This key no longer has siblings.';
  const several = ` That takes ${count(calls)} calls of the resolver; these are the values of the last.`;
  return `The node merges the stored siblings as it does for clients.${calls > 1 ? several : ''}`;
}

/** @param {Trial} trial */
function outcome(trial) {
  const warning = trial.warning && h('p.note.warn', `${sentence(trial.warning)}.`);
  return [warning, mergeResult(trial), resolverOutput(trial.output)];
}

/** @param {Trial} trial */
function mergeResult({ status, value, detail, fuel, micros: duration }) {
  const cost = h('p.soft', `${count(fuel)} fuel · ${micros(duration)}`);
  if (status === 'value') return [valueView(value, 'Merged value'), cost];
  if (status === 'deleted') return [h('p', 'The merge deletes the key.'), cost];
  if (status === 'keep') return [h('p', 'The resolver keeps the siblings.'), cost];
  return h('p.note.warn', `Merge failed: ${plain(detail ?? '')}. Clients would get no merged value.`);
}
