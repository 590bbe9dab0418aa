// Playground: edit siblings, see the merged value. Nothing is stored.
import { tryMerge, utf8, messageOf, plain } from './api.js';
import { h, button, panel, valueView, pretty, count, micros } from './ui.js';

/**
 * The module that merges. Without sha256, the active version.
 * @typedef {{name: string, sha256?: string}} Module
 */

const most = 8;

/**
 * @param {string} keyspace
 * @param {AbortSignal} signal
 * @param {() => Module | null} module
 */
export function playground(keyspace, signal, module) {
  const fields = h('div.cards');
  const result = h('div.result', { role: 'status' });
  const which = h('span.soft');
  const texts = () => [...fields.querySelectorAll('textarea')].map((t) => t.value);
  let timer = 0;
  let run = new AbortController();

  async function merge() {
    run.abort();
    const mine = (run = new AbortController());
    if (!texts().length) return; // the page has not filled the playground yet
    const used = module();
    if (!used)
      return result.replaceChildren(h('p.soft', 'No resolver is active. Test a built-in one to see a merged value.'));
    // Sibling a is the oldest.
    const siblings = texts().map((text, i) => ({
      bytes: utf8(text),
      type: '',
      time: new Date(1e12 + i * 1000).toISOString(),
      deleted: false,
    }));
    try {
      const r = await tryMerge(keyspace, 'playground', siblings, used.sha256, AbortSignal.any([mine.signal, signal]));
      result.replaceChildren(outcome(r), h('p.soft', `${count(r.fuel)} fuel · ${micros(r.micros)}`));
    } catch (e) {
      if (!mine.signal.aborted && !signal.aborted) result.replaceChildren(h('p.note.bad', messageOf(e)));
    }
  }
  const mergeSoon = () => {
    clearTimeout(timer);
    timer = setTimeout(merge, 250);
  };
  /** Replaces the siblings. @param {string[]} values */
  function fill(values) {
    const field = (/** @type {string} */ text, /** @type {number} */ i) =>
      h(
        'label',
        `Sibling ${'abcdefgh'[i]}`,
        h('textarea', { spellcheck: 'false', value: pretty(text) ?? text, oninput: mergeSoon }),
      );
    fields.replaceChildren(...values.slice(0, most).map(field));
    mergeSoon();
  }
  const add = () => texts().length < most && fill([...texts(), texts().at(-1) ?? '']);
  const less = () => texts().length > 2 && fill(texts().slice(0, -1));

  return {
    fill,
    filled: () => texts().length > 0,
    /** Merges again if another module is used now. */
    update() {
      const name = module()?.name ?? '';
      if (which.textContent === name) return;
      which.textContent = name;
      mergeSoon();
    },
    panel: () =>
      panel(
        'Playground',
        h(
          'div.row.between',
          h('span', 'Edit the siblings to see their merge without a base. ', which),
          h('span.row', button('Add sibling', add), button('Remove sibling', less)),
        ),
        fields,
        h('h3', 'Merged'),
        result,
      ),
  };
}

/** @param {Awaited<ReturnType<typeof tryMerge>>} r */
function outcome(r) {
  if (r.status === 'value') return valueView(r, 'Merged value');
  if (r.status === 'deleted') return h('p', 'The merge deletes the key.');
  if (r.status === 'keep') return h('p', 'The resolver keeps the siblings.');
  const detail = plain(r.detail ?? '');
  return h('p.note.warn', `Merge failed: ${detail}. Clients would get the siblings.`);
}
