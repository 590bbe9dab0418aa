// Test of new resolver versions: upload, law check, shadow test, activation. An uploaded module is a candidate: every
// node compiles it, and clients are not affected until it is activated.
import { json, fromBase64, textOf, messageOf, sentence, encodeKey, utf8, Problem } from './api.js';
import { h, button, panel, table, badge, since, act, say, command, resolverName } from './ui.js';
import { confirmIfChanged, sure } from './confirm.js';
import { counterexample, outcomeBadge, sampleCheck, warning } from './laws.js';
import { withoutSiblings } from './policy.js';
import { ownSize } from './source.js';

/**
 * Built-in resolvers: description, two example siblings and their base, if the resolver uses one.
 * @type {Record<string, [string, string, string, string?]>}
 */
export const builtins = {
  cart: [
    '{"items":{"tea":1}}: quantities merged per item',
    '{"items":{"apples":12,"mug":1}}',
    '{"items":{"apples":13,"mug":1}}',
    '{"items":{"apples":10,"mug":1}}',
  ],
  'set-union': ['["a","b"]: union of all elements', '["red","blue"]', '["blue","green"]'],
  'or-set': ['set with removal', '{"adds":{"tea":["1"]}}', '{"adds":{"mug":["2"]},"removes":["1"]}'],
  'pn-counter': ['distributed counter', '{"p":{"ann":3}}', '{"p":{"ben":2},"n":{"ben":1}}'],
  'json-merge': [
    'objects merged key by key',
    '{"name":"Ann","city":"Ulm"}',
    '{"name":"Ann","phone":"12"}',
    '{"name":"Ann"}',
  ],
  'json-union': [
    'objects merged key by key, lists as sets',
    '{"todos":["milk"]}',
    '{"todos":["bread"]}',
    '{"todos":[]}',
  ],
  max: ['largest number', '3', '7'],
  min: ['smallest number', '3', '7'],
  lww: ['last write wins', 'first', 'second'],
  yjs: ['Yjs documents, as binary updates', '\x01\x01\x01\0\x04\x01\0\x03tea\0', '\x01\x01\x02\0\x04\x01\0\x04milk\0'],
};

/** The example siblings of a built-in resolver, and their base. @param {string} name @returns {[string[], string?]} */
export function exampleOf(name) {
  const [, older, newer, base] = builtins[name];
  return [[older, newer], base];
}

/** How long an upload waits for the nodes to compile its module, in milliseconds. */
const maxCompileWait = 5 * 60_000;

/**
 * Repeats a request while a node is compiling its module, or is too busy to check it. Each waits on the node, so they need
 * no pause.
 * @type {typeof json}
 */
async function jsonWhenCompiled(method, path, request) {
  const deadline = performance.now() + maxCompileWait;
  for (;;) {
    try {
      return await json(method, path, request);
    } catch (e) {
      const unfinished = /module is still being compiled|checks of the resolver did not finish in time/;
      const needsTime = e instanceof Problem && e.code === 'not_ready' && unfinished.test(e.detail);
      if (!needsTime || performance.now() >= deadline) throw e;
    }
  }
}

/**
 * Whether the active resolver may be replaced: it is still the one that the page showed, or the user agrees.
 * @param {string} verb
 * @param {string} keyspace
 * @param {Api.Resolver['active']} shown
 */
export function mayReplaceActive(verb, keyspace, shown) {
  const read = async () => (await json('GET', `/v1/keyspaces/${keyspace}/resolver`)).active;
  return confirmIfChanged(verb, shown, read, (seen, active) => {
    if (seen?.sha256 === active?.sha256) return [];
    return [
      active ? `Version ${active.version}, ${resolverName(active)}, is active now.` : 'The resolver has been removed.',
    ];
  });
}

/** Nodes know candidates by their hash. This tab also remembers the file names of its own uploads. */
const stored = 'modules';
/** @type {Record<string, string>} */
const names = JSON.parse(sessionStorage.getItem(stored) ?? '{}');
/** @param {{sha256: string, builtin?: string}} module */
export const nameOf = ({ sha256, builtin }) => builtin || names[sha256] || sha256.slice(0, 8);

/** The language of a resolver, by the name of its file. @param {string} name */
function mediaOf(name) {
  if (/\.m?js$/i.test(name)) return 'text/javascript';
  return /\.(ya?ml|json)$/i.test(name) ? 'application/yaml' : 'application/wasm'; // JSON is YAML
}

/** The header that tells the node a file name (RFC 8187). @param {string} name */
const disposition = (name) => `attachment; filename*=UTF-8''${encodeKey(utf8(name))}`;

/**
 * @typedef {object} Options
 * @property {string} keyspace
 * @property {AbortSignal} signal
 * @property {Record<'chooser' | 'report' | 'list', ReturnType<typeof import('./ui.js').regions>>} places where the panels are drawn
 * @property {(language: 'rules' | 'script') => unknown} write opens the editor
 * @property {(sha256: string) => {active: Api.ResolverVersion | null} | undefined} origin what was active when the
 *   editor was opened, if it has the text of this candidate
 * @property {() => void} selection called when another candidate is selected
 * @property {() => Api.Resolver} info the latest GET …/resolver
 * @property {() => Promise<unknown>} changed called after an upload, an activation or the start of a shadow test
 * @property {(siblings: string[], base?: string) => void} example shows siblings in the playground
 */

/** @param {Options} options */
export function candidates({ keyspace, signal, places, write, origin, selection, info, changed, example }) {
  const path = `/v1/keyspaces/${keyspace}/resolver`;
  /** Checks and uploads of this page, newer than those in `info`. @type {Map<string, Api.Candidate>} */
  const own = new Map();
  /** Why the activation of a lawful candidate was refused. @type {Map<string, string>} */
  const objections = new Map();
  let selected = '';
  let busy = '';
  /** @type {{name: string, text: string} | null} */
  let refused = null;

  /** Candidates, newest first. */
  function list() {
    const all = new Map([...own, ...info().candidates.map((c) => /** @type {const} */ ([c.sha256, c]))]);
    return [...all.values()]
      .map((c) => ({ ...c, ...own.get(c.sha256) }))
      .filter((c) => c.sha256 !== info().active?.sha256)
      .sort((a, b) => b.time.localeCompare(a.time));
  }
  const current = () => list().find((c) => c.sha256 === selected);
  /** @param {Api.Candidate} c @param {Api.Check} check */
  function keepCheck(c, check) {
    own.set(c.sha256, { ...c, check });
    const decode = (/** @type {string | null} */ value) => textOf(fromBase64(value)) ?? '';
    const base = check.ancestor_base64 && decode(check.ancestor_base64);
    if (check.inputs_base64) example(check.inputs_base64.map(decode), base);
  }

  /** Returns the SHA-256 of the candidate, or '' if it is rejected. @param {File | undefined} file @param {string} [builtin] */
  async function upload(file, builtin) {
    const name = builtin ?? file?.name ?? '';
    [busy, refused, selected] = [name, null, ''];
    draw();
    try {
      const query = `?activate=false&check=warn${builtin ? `&builtin=${builtin}` : ''}`; // warn stores unlawful modules too, to compare them
      /** @type {Omit<Api.Candidate, 'time'>} */
      const answer = await jsonWhenCompiled('PUT', path + query, {
        body: file,
        headers: file ? { 'Content-Type': mediaOf(name), 'Content-Disposition': disposition(name) } : {},
        timeout: 90_000,
        signal,
      });
      names[answer.sha256] = name;
      sessionStorage.setItem(stored, JSON.stringify(names));
      selected = answer.sha256;
      keepCheck({ time: new Date().toISOString(), builtin, ...answer }, answer.check);
      if (builtin && !answer.check.inputs_base64) example(...exampleOf(builtin));
      await changed();
      if (answer.sha256 === info().active?.sha256) say('This is the active resolver. There is nothing to activate.');
      return answer.sha256;
    } catch (e) {
      if (signal.aborted) return ''; // the page was left
      refused = { name, text: messageOf(e).replaceAll('merge.js:', `${name}:`) }; // which is what nodes call every script
      return '';
    } finally {
      busy = '';
      if (!signal.aborted) draw();
    }
  }
  /** @param {Api.Candidate} c @param {'strict' | 'warn'} check @param {Api.Resolver} shown */
  async function activate(c, check, shown) {
    if (!(await mayReplaceActive('Activate', keyspace, (origin(c.sha256) ?? shown).active))) return changed();
    const tested = info().shadow;
    try {
      const promote = (/** @type {URLSearchParams} */ query) => {
        query.set('check', check);
        return json('POST', `${path}/promote?${query}`, { body: { sha256: c.sha256 }, timeout: 90_000 });
      };
      if (!(await withoutSiblings(keyspace, promote))) return;
    } catch (e) {
      if (e instanceof Problem && e.code === 'resolver_invalid' && e.detail.includes('check=warn')) {
        objections.set(c.sha256, e.message.replace(/; the resolver was not activated.*/, ''));
        draw();
        return say('Not activated.', true);
      }
      if (!(e instanceof Problem) || !e.check) throw e;
      keepCheck(c, e.check); // shows the counterexample
      draw();
      return say('Not activated: the module breaks a merge law.', true);
    }
    selected = '';
    say(`Resolver activated.${tested ? ' The shadow test has ended.' : ''}`);
    await changed();
  }
  /** @param {Api.Candidate} c */
  const shadow = (c) =>
    act(async () => {
      await json('POST', `${path}/shadow`, { body: { sha256: c.sha256 } });
      say('Shadow test started.');
      await changed();
    });

  function chooser() {
    const file = h('input', {
      type: 'file',
      id: 'module',
      accept: '.wasm,.js,.mjs,.yaml,.yml,.json',
      onchange: () => {
        if (file.files?.[0]) upload(file.files[0]);
        file.value = ''; // the same file can be chosen again
      },
    });
    const over = (/** @type {boolean} */ on) => (/** @type {DragEvent} */ e) => {
      e.preventDefault();
      zone.classList.toggle('over', on);
    };
    const drop = (/** @type {DragEvent} */ e) => {
      over(false)(e);
      if (e.dataTransfer?.files[0]) upload(e.dataTransfer.files[0]);
    };
    const zone = h(
      'label.drop',
      { for: 'module', ondragover: over(true), ondragleave: over(false), ondrop: drop },
      h('b', 'Drop a module, a script or merge rules here'),
      ' or choose a file',
      file,
    );
    const option = (/** @type {[string, unknown[]]} */ [name, [text]]) =>
      h('option', { value: name }, `${name}: ${text}`);
    const choice = h('select', { 'aria-label': 'Built-in resolver' }, Object.entries(builtins).map(option));
    return panel(
      'Test a new version',
      h('p.soft', 'Every node compiles and checks the resolver. Clients are not affected until you activate it.'),
      h(
        'p.row',
        button('Write rules', () => write('rules')),
        button('Write a script', () => write('script')),
      ),
      zone,
      h(
        'p.row',
        'or use a built-in resolver ',
        choice,
        button('Test', () => upload(undefined, choice.value)),
      ),
    );
  }

  function progress() {
    if (busy)
      return panel(
        `Checking ${busy}`,
        h('progress', { 'aria-label': 'Checking' }),
        h(
          'p.soft',
          { role: 'status' },
          'Every node compiles the module, then the merge laws are tested. This can take several seconds.',
        ),
      );
    if (!refused) return [];
    return panel(
      `${refused.name} rejected`,
      h('div.note.bad', { role: 'alert' }, refused.text),
      h('p.soft', 'To check a file without a cluster:'),
      command('dynamo resolver check FILE --samples DIR'),
    );
  }

  /** @param {Api.Candidate[]} all */
  function overview(all) {
    const select = (/** @type {string} */ sha256) => () => {
      selected = sha256 === selected ? '' : sha256;
      draw().scrollIntoView({ block: 'nearest' });
    };
    const rows = all.map((c) => [
      h('b', nameOf(c)),
      [outcomeBadge(c.check), c.sha256 === info().shadow ? [' ', badge('soft', 'shadow test')] : ''],
      ownSize(c),
      since(c.time),
      button(c.sha256 === selected ? 'Close' : 'Open', select(c.sha256), {
        id: `candidate-${c.sha256.slice(0, 8)}`,
        'aria-label': `${c.sha256 === selected ? 'Close' : 'Open'} candidate ${nameOf(c)}`,
      }),
    ]);
    return panel(
      'Candidates',
      table('Candidates', [['Module'], ['Law check'], ['Size', 'num'], ['Uploaded'], ['', 'num']], rows),
    );
  }

  /** @param {Api.Candidate} c */
  function report(c) {
    const { check } = c;
    const broken = check?.outcome === 'unlawful';
    const untested = !check || check.outcome === 'untested' || check.outcome === 'inconclusive';
    const again = sampleCheck(keyspace, c.sha256, (found) => {
      keepCheck(c, found);
      say(`Checked: ${found.outcome}.`);
      draw();
    });
    const detail = check?.detail ? `${sentence(check.detail)}.` : '';
    const advice = untested
      ? 'Check it with samples below, or store a few representative values in the keyspace.'
      : 'This is a test, not a proof.';
    const shown = info();
    const shadowed = c.sha256 === info().shadow;
    const objection = objections.get(c.sha256);
    const warnings = new Set([...(c.warnings ?? []), ...(check?.findings ?? [])]);
    return panel(
      '',
      h(
        'h2',
        nameOf(c),
        ' ',
        outcomeBadge(check),
        h('span.soft', ` ${ownSize(c)} · ${c.sha256.slice(0, 8)} · candidate`),
      ),
      check?.law ? counterexample(check) : h('p', `${detail} ${advice}`),
      objection ? h('p.note.bad', h('b', 'Not activated. '), objection) : [...warnings].map(warning),
      h(
        'p.row',
        broken || objection
          ? sure(
              'Activate anyway',
              [
                h('p', objection ?? 'The resolver breaks a merge law.'),
                h('p', `It would become the resolver of ${keyspace}.`),
              ],
              'This can lose data. Activate?',
              () => activate(c, 'warn', shown),
            )
          : button(
              `Activate for ${keyspace}`,
              act(() => activate(c, 'strict', shown)),
              { class: 'main' },
            ),
        !!info().active && !shadowed && button('Start shadow test', shadow(c)),
        info().shadow && h('span.soft', 'Activating it ends the shadow test.'),
      ),
      h('details', { open: untested }, h('summary', 'Check again with samples'), again),
    );
  }

  /** Returns the element of the report. */
  function draw() {
    const all = list();
    const chosen = current();
    places.chooser('upload', 0, chooser);
    places.report('progress', [busy, refused], progress);
    places.list('candidates', [all, selected, info().shadow], () => (all.length ? overview(all) : []));
    selection();
    const state = [chosen, [...objections], info().active?.sha256, info().shadow];
    return places.report('report', state, () => (chosen ? report(chosen) : []));
  }
  /** Closes the report of a candidate, so that it cannot be activated by mistake. @param {string} sha256 */
  function close(sha256) {
    if (selected !== sha256) return;
    selected = '';
    draw();
  }
  return { draw, current, upload, close };
}
