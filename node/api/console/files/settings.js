// The form that creates a keyspace, or changes its settings.
import { call, json, Problem } from './api.js';
import { h, button, act, say, reload, resolverName } from './ui.js';
import { findKeyspace, rememberKeyspace } from './catalog.js';
import { confirm, confirmIfChanged, sure } from './confirm.js';
import { formDraft, mayDiscard } from './drafts.js';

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
      .map((name) => `The setting ${name} has changed from ${before[name] || 'none'} to ${after[name] || 'none'}.`);
  });
}

/**
 * Sends a change of a keyspace. If that is a switch to lww which would drop siblings, it has their merged values stored.
 * It has the others dropped only if the user agrees, and otherwise returns undefined.
 * @param {string} name
 * @param {import('./api.js').Request} request
 * @returns {Promise<{warning?: string} | undefined>}
 */
async function update(name, request) {
  for (let remedy = ''; ;) {
    try {
      return await json('PUT', `/v1/keyspaces/${name}${remedy && `?siblings=${remedy}`}`, request);
    } catch (e) {
      const left = e instanceof Problem && e.conflicts;
      if (!left) throw e;
      if (!remedy && left.keys > left.unmerged) {
        say('Storing the merged values.');
        remedy = 'merge';
      } else if (remedy !== 'drop' && left.unmerged) {
        const keys = `${left.incomplete ? 'at least ' : ''}${left.unmerged} ${left.unmerged === 1 ? 'key' : 'keys'}`;
        const effect = `The siblings of ${keys} are not merged. The switch to lww keeps the newest sibling of each key, and drops the others.`;
        if (!(await confirm(`Drop siblings in ${name}?`, effect, 'Drop siblings'))) return undefined;
        remedy = 'drop';
      } else if (!(left.incomplete && left.stored)) {
        throw e; // otherwise the request has only run out of time
      }
    }
  }
}

/**
 * Settings form of keyspace k, or of a new keyspace.
 * @param {import('./drafts.js').Place} place
 * @param {Api.Keyspace} [k]
 */
export function keyspaceForm(place, k) {
  /** @param {string} name @param {string} label */
  const number = (name, label) => {
    const value = k?.[/** @type {'n' | 'r' | 'w'} */ (name)] ?? '';
    return h(
      'label',
      `${label} `,
      h('input.short', { name, type: 'number', min: 1, max: 99, value, required: value !== '' }),
    );
  };
  /** @param {string} name @param {string} label @param {Record<string, string>} options @param {string} [value] */
  const choice = (name, label, options, value) => {
    const all = Object.entries(options).map(([v, text]) => h('option', { value: v, selected: v === value }, text));
    return h('label', `${label} `, h('select', { name }, all));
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
    const request = { body: bodyOf(edits), headers: { 'If-Match': '*' }, timeout };
    const saved = await update(k.name, request);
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
    h(
      'p.row',
      !k && h('label', 'Name ', name),
      number('n', 'Replicas (N)'),
      number('r', 'Read quorum (R)'),
      number('w', 'Write quorum (W)'),
    ),
    h(
      'p.row',
      choice('conflict', 'Concurrent writes', open, k?.conflict ?? 'siblings'),
      choice('durability', 'Durability', durability, k?.durability),
      h('label', 'Time to live ', h('input', { name: 'ttl', size: 10, placeholder: 'no expiry', value: k?.ttl ?? '' })),
      h(
        'label',
        'Quota per node (MiB) ',
        h('input', { name: 'max_mib', type: 'number', min: 0, step: 'any', placeholder: 'none', value: quotaMiB(k) }),
      ),
    ),
    h(
      'p.row',
      choice(
        'ancestors',
        'Ancestors',
        { ...(!k && { auto: 'set by the resolver' }), true: 'on: exact merges', false: 'off' },
        ancestors,
      ),
      choice(
        'stale_writes',
        'Stale writes',
        { refuse: 'refuse: the client reads again', keep: 'keep: store as a sibling' },
        staleWrites,
      ),
    ),
    h(
      'p.row',
      h('label', h('input', { type: 'checkbox', name: 'strict', checked: !!k?.strict }), 'Strict'),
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
