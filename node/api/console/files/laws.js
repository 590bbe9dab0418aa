// Results of law checks: outcome, counterexample, and a check with samples of the user.
import { json, fromBase64, toBase64, textOf, utf8, sentence, Problem } from './api.js';
import { pretty } from './json.js';
import { inConsoleTerms } from './terms.js';
import { h, button, badge, act, plural, size } from './ui.js';

/** @type {Record<string, string>} */
export const laws = {
  deterministic: 'the same siblings must always give the same bytes',
  commutative: 'the order of siblings must not matter',
  associative: 'the grouping of merges must not matter',
  idempotent: 'merging again must not change the result',
  'one-sided': 'a change made by only one side must be kept',
  'in turn': 'concurrent operations must have the same effect as running them in sequence',
  preserving: 'fields that are equal in all siblings must not change',
};

/** @param {{outcome: Api.Check['outcome'] | 'off'}} check */
export function outcomeBadge(check) {
  const kind = { lawful: 'good', unlawful: 'bad', untested: 'warn', inconclusive: 'warn', off: 'warn' }[check.outcome];
  return badge(kind ?? 'warn', check.outcome);
}

/** @param {string | null} base64 */
export const readable = (base64) => {
  if (base64 === null) return 'deleted';
  const bytes = fromBase64(base64);
  const text = textOf(bytes);
  return text === null ? `${bytes.length} bytes` : (pretty(text) ?? text);
};
/** Marks the lines of a text that the other text does not contain. @param {string} text @param {string} other */
const marked = (text, other) => {
  const lines = new Set(other.split('\n'));
  const all = text.split('\n').map((l) => [lines.has(l) ? l : h('mark', l), '\n']);
  return h('pre', { tabindex: 0 }, all);
};

/** The broken law with its inputs and both results. @param {Api.Check} check */
export function counterexample(check) {
  const [one = '', other = ''] = (check.outputs_base64 ?? []).map(readable);
  const sides = (check.equation ?? '').split(' = ');
  const input = (/** @type {string | null} */ value, /** @type {number} */ i) =>
    h('div', h('h3', 'abcde'[i]), h('pre', { tabindex: 0 }, readable(value)));
  const ancestor =
    check.ancestor_base64 && h('div', h('h3', 'ancestor'), h('pre', { tabindex: 0 }, readable(check.ancestor_base64)));
  return [
    h(
      'p',
      check.question ? 'Broken on invented siblings: ' : 'Broken law: ',
      h('b', check.law ?? ''),
      `, ${laws[check.law ?? ''] ?? 'equal values must have equal bytes'}.`,
    ),
    h('div.cards', ancestor, (check.inputs_base64 ?? []).map(input)),
    h(
      'div.cards',
      h('div', h('h3.mono', sides[0]), marked(one, other)),
      sides.length > 1 && h('div', h('h3.mono', sides[1]), marked(other, one)),
    ),
    h('p.note.bad', inConsoleTerms(check.loss ?? '')),
    check.question &&
      h('p', 'Samples and stored values keep all laws. Correct the resolver only if such siblings can occur.'),
  ];
}

/** A warning of a check. Lines after the first are an example. @param {string} text */
export function warning(text) {
  const [summary, ...example] = text.split('\n');
  const details = example.length > 0 && h('pre', { tabindex: 0 }, example.join('\n'));
  return h('div.note.warn', h('p', sentence(summary)), details);
}

/**
 * Splits pasted samples: blocks between empty lines, or lines. Text that is one JSON document is one sample.
 * @param {string} text
 */
export function samplesOf(text) {
  const trimmed = text.trim();
  if (!trimmed) return [];
  if (/\n\s*\n/.test(trimmed)) return trimmed.split(/\n\s*\n/).map((s) => s.trim());
  return pretty(trimmed) === null ? trimmed.split('\n').map((s) => s.trim()) : [trimmed];
}

/**
 * Form that checks a module again, with samples of the user.
 * @param {string} keyspace
 * @param {string} candidate SHA-256 of the module, or empty for the active version
 * @param {(check: Api.Check) => void} done
 */
export function sampleCheck(keyspace, candidate, done) {
  /** @type {{name: string, bytes: Uint8Array}[]} */
  const files = [];
  const names = h('span.soft', { role: 'status' });
  const area = h('textarea', {
    'aria-label': 'Samples',
    spellcheck: 'false',
    placeholder: '{"items":{"tea":1}}\n{"items":{"mug":2}}',
  });
  const add = async (/** @type {FileList | null | undefined} */ dropped) => {
    for (const f of dropped ?? []) files.push({ name: f.name, bytes: new Uint8Array(await f.arrayBuffer()) });
    const total = files.reduce((sum, f) => sum + f.bytes.length, 0);
    names.textContent = files.length ? `${plural(files.length, 'file')}, ${size(total)}` : '';
  };
  const file = h('input', {
    type: 'file',
    multiple: true,
    'aria-label': 'Sample files',
    onchange: () => add(file.files),
  });
  const over = (/** @type {boolean} */ on) => (/** @type {DragEvent} */ e) => {
    e.preventDefault();
    form.classList.toggle('over', on);
  };
  const submit = act(async () => {
    const samples = [...samplesOf(area.value).map(utf8), ...files.map((f) => f.bytes)];
    if (samples.length < 2)
      throw new Problem(0, {
        detail: 'Enter at least two, preferably three, different samples that resemble your data.',
      });
    const body = { samples_base64: samples.map(toBase64) };
    const query = candidate && `?candidate=${candidate}`;
    done(await json('POST', `/v1/keyspaces/${keyspace}/resolver/check${query}`, { body, timeout: 60_000 }));
  });
  const clear = () => {
    files.length = 0;
    area.value = file.value = '';
    add(null);
  };
  const drop = (/** @type {DragEvent} */ e) => {
    over(false)(e);
    add(e.dataTransfer?.files);
  };
  const form = h(
    'form.samples',
    { onsubmit: submit, ondragover: over(true), ondragleave: over(false), ondrop: drop },
    h(
      'p.soft',
      'Paste values as your clients write them, one per line, or drop files here. Use at least three that overlap.',
    ),
    area,
    h('p.row', file, names),
    h('p.row', h('button', 'Check with these samples'), button('Clear', clear, { class: 'quiet' })),
  );
  return form;
}
