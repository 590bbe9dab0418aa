// The form that creates a keyspace, or changes its settings.
import { call, json, Problem } from './api.js';
import { h, button, act, say, reload, resolverName } from './ui.js';
import { findKeyspace, rememberKeyspace } from './catalog.js';
import { confirmIfChanged, sure } from './confirm.js';
import { formDraft, mayDiscard } from './drafts.js';
import { mayRemoveResolver, withoutSiblings } from './policy.js';
import { settingLabels } from './terms.js';

/** @type {Record<Api.Keyspace['conflict'], string>} */
const policies = {
  siblings: 'siblings: keep all versions',
  lww: 'lww: last write wins',
  resolver: 'resolver: merge on the server',
};

/** @param {Api.Keyspace} [k] */
const quotaMiB = (k) => (k?.max_bytes ? String(k.max_bytes / 2 ** 20) : '');

/** The settings as text, by the names of their fields. @param {Api.Keyspace} k @returns {Record<string, string>} */
function textsOf(k) {
  const { resolver_sha256: sha256 = '', resolver_kind: kind, resolver_name: name } = k;
  return {
    n: String(k.n),
    r: k.local_r ? 'local' : String(k.r),
    w: k.local_w ? 'local' : String(k.w),
    conflict: sha256 ? `resolver ${resolverName({ sha256, kind, name })} (${sha256.slice(0, 8)})` : k.conflict,
    durability: k.durability,
    ttl: k.ttl ?? '',
    max_mib: quotaMiB(k),
    ancestors: String(k.ancestors),
    stale_writes: k.stale_writes,
    strict: String(!!k.strict),
  };
}

/**
 * The body of a request with the edited fields. The node keeps the others, or derives them: R and W follow N, and a
 * resolver turns ancestors on.
 * @param {Record<string, string>} edits
 */
function bodyOf({ n, r, w, conflict, durability, ttl, max_mib: quota, ancestors, stale_writes, strict }) {
  const number = (/** @type {string} */ text) => (text ? Number(text) : undefined);
  const flag = (/** @type {string} */ text) => (text ? text === 'true' : undefined);
  return {
    n: number(n),
    r: number(r),
    w: number(w),
    conflict,
    durability,
    ttl: ttl === undefined ? undefined : ttl.trim() || 0,
    max_bytes: quota === undefined ? undefined : Math.ceil(Number(quota) * 2 ** 20),
    ancestors: flag(ancestors),
    stale_writes,
    strict: flag(strict),
  };
}

/**
 * Whether an action may go on: the keyspace is still the one that was shown, with the same values in the edited fields,
 * or the user agrees.
 * @param {string} verb
 * @param {Api.Keyspace} k
 * @param {Record<string, string>} edits
 */
function mayChange(verb, k, edits) {
  const read = async () => {
    const current = await findKeyspace(k.name);
    if (!current) throw new Problem(0, { detail: `Keyspace ${k.name} has been deleted. Nothing was changed.` });
    return current;
  };
  return confirmIfChanged(verb, k, read, (seen, current) => {
    if (seen.generation !== current.generation) return [`Keyspace ${k.name} has been deleted and created again.`];
    const [before, after] = [textsOf(seen), textsOf(current)];
    return Object.keys(edits)
      .filter((name) => after[name] !== before[name] && after[name] !== edits[name])
      .map(
        (name) =>
          `The setting “${settingLabels[name]}” has changed from ${before[name] || 'none'} to ${after[name] || 'none'}.`,
      );
  });
}

/**
 * Settings form of keyspace k, or of a new keyspace.
 * @param {import('./drafts.js').Place} place
 * @param {Api.Keyspace} [k]
 */
export function keyspaceForm(place, k) {
  /** @param {string} name */
  const number = (name) => {
    const value = k?.[/** @type {'n' | 'r' | 'w'} */ (name)] ?? '';
    return h(
      'label',
      `${settingLabels[name]} `,
      h('input.short', { name, type: 'number', min: 1, max: 99, value, required: value !== '' }),
    );
  };
  /** @param {string} name @param {Record<string, string>} options @param {string} [value] */
  const choice = (name, options, value) => {
    const all = Object.entries(options).map(([v, text]) => h('option', { value: v, selected: v === value }, text));
    return h('label', `${settingLabels[name]} `, h('select', { name }, all));
  };
  const ancestors = String(k?.ancestors ?? 'auto');
  const staleWrites = k?.stale_writes ?? 'refuse';
  const timeout = 30_000;
  /** @param {string} text @param {string} [warning] */
  const done = (text, warning) => {
    place.drop();
    say(warning ? `${text} Warning: ${warning}` : text, !!warning);
    reload();
  };
  const create = async () => {
    const data = new FormData(form);
    const body = { ...bodyOf(draft.edits()), conflict: data.get('conflict'), durability: data.get('durability') };
    const headers = { 'If-None-Match': '*' };
    const answer = await call('PUT', `/v1/keyspaces/${name.value}`, { body, headers, timeout, also: [412] });
    if (answer.status === 412) {
      const detail = `Keyspace ${name.value} already exists. Choose another name, or change its settings.`;
      throw new Problem(0, { detail });
    }
    rememberKeyspace(name.value);
    done(`Keyspace ${name.value} created.`, (await answer.json()).warning);
  };
  const save = async (/** @type {Api.Keyspace} */ k) => {
    const edits = draft.edits();
    if (!(await mayChange('Save', k, edits))) return;
    if (k.conflict === 'resolver' && edits.conflict === 'siblings' && !(await mayRemoveResolver())) return;
    const request = { body: bodyOf(edits), headers: { 'If-Match': '*' }, timeout };
    const saved = await withoutSiblings(k.name, (query) => json('PUT', `/v1/keyspaces/${k.name}?${query}`, request));
    if (saved) done('Settings saved.', saved.warning);
  };
  const drop = async (/** @type {Api.Keyspace} */ k) => {
    if (!(await mayChange('Delete', k, {}))) return;
    await call('DELETE', `/v1/keyspaces/${k.name}`, { timeout });
    done(`Keyspace ${k.name} deleted.`);
  };
  const cancel = async () => {
    if (!(await mayDiscard(draft.isChanged()))) return;
    place.drop();
    reload();
  };
  const name = h('input', {
    name: 'name',
    required: true,
    pattern: '[a-z][a-z0-9_\\-]{0,62}',
    title: 'a letter, then letters, digits, - and _',
    spellcheck: 'false',
    autocapitalize: 'off',
  });
  // The policy "resolver" is set by activating a resolver.
  const open = Object.fromEntries(
    Object.entries(policies).filter(([p]) => p !== 'resolver' || k?.conflict === 'resolver'),
  );
  const durability = { sync: 'sync: on disk', buffered: 'buffered: in memory' };
  const form = h(
    'form.stack',
    { onsubmit: act(() => (k ? save(k) : create())) },
    h('p.row', !k && h('label', 'Name ', name), number('n'), number('r'), number('w')),
    h(
      'p.row',
      choice('conflict', open, k?.conflict ?? 'siblings'),
      choice('durability', durability, k?.durability),
      h(
        'label',
        `${settingLabels.ttl} `,
        h('input', { name: 'ttl', size: 10, placeholder: 'no expiry', value: k?.ttl ?? '' }),
      ),
      h(
        'label',
        `${settingLabels.max_mib} `,
        h('input', { name: 'max_mib', type: 'number', min: 0, step: 'any', placeholder: 'none', value: quotaMiB(k) }),
      ),
    ),
    h(
      'p.row',
      choice(
        'ancestors',
        { ...(!k && { auto: 'set by the resolver' }), true: 'on: keep earlier values', false: 'off' },
        ancestors,
      ),
      h('span.soft', 'Reverting a key needs ancestors, and so do its history and exact merges.'),
    ),
    h(
      'p.row',
      choice(
        'stale_writes',
        { refuse: 'refuse: the client reads again', keep: 'keep: store as a sibling' },
        staleWrites,
      ),
    ),
    h(
      'p.row',
      h('label', h('input', { type: 'checkbox', name: 'strict', checked: !!k?.strict }), settingLabels.strict),
      h(
        'span.soft',
        'Refuses a PUT without a context over an existing value, and values that the resolver cannot read.',
      ),
    ),
    h(
      'p.row',
      h('button.main', k ? 'Save' : 'Create'),
      k && [
        button('Cancel', act(cancel)),
        sure(`Delete ${k.name}`, 'Its clients will get status 404.', `Delete ${k.name} with all its data?`, () =>
          drop(k),
        ),
      ],
    ),
  );
  const draft = formDraft(form, place, k);
  return form;
}
