// Add, remove and replace nodes. Every change first shows its plan; the cluster is not changed until the plan is confirmed.
import { json, mayChangeCluster, messageOf } from './api.js';
import { inConsoleTerms } from './terms.js';
import {
  h,
  button,
  regions,
  panel,
  table,
  facts,
  badge,
  count,
  size,
  duration,
  since,
  plural,
  say,
  act,
  keepFocus,
} from './ui.js';
import { command } from './ui.js';
import { state, look, measure } from './health.js';
import { draftOf, formDraft } from './drafts.js';
import { inTheWay, serveCommand } from './problems.js';

export const title = 'Nodes';

/** @typedef {'join' | 'leave' | 'remove' | 'replace' | 'cancel'} Change */

/** @param {HTMLElement} root @param {Visit} visit */
export function page(root, { signal, rest: [id] }) {
  const [top, left, right] = [h('div'), h('div.stack'), h('div.stack')];
  root.append(top, h('div.split.wide', left, right));
  const [head, main, side] = [top, left, right].map((box) => regions(box));
  /** @type {Change | ''} */
  let chosen = id ? '' : 'join';
  const choose = (/** @type {Change} */ change) => {
    chosen = change;
    draw();
    left.querySelector('input')?.focus();
  };

  let present = false; // whether the node was a member while this page was open
  function draw() {
    const members = state.cluster?.members;
    if (!members) return;
    const member = members.find((m) => m.id === id);
    present ||= !!member;
    head('title', [id, member?.status, member?.reachable], () => heading(id, member, present));
    if (!mayChangeCluster()) {
      main('role', 0, () =>
        panel('', h('p', 'Changing the members requires a token with the role admin for all keyspaces.')),
      );
    } else if (!id) {
      main('change', 'join', () => changeForm('join', '', signal));
    } else if (member) {
      main('choice', [member.status, member.reachable, isChanging(member), chosen], () =>
        choices(member, chosen, choose),
      );
      main('change', chosen, () => chosen && changeForm(chosen, id, signal));
    }
    if (id && !member) {
      main('choice', 'gone', () => []);
      main('change', 'gone', () => []);
    }
    side('facts', member ?? 0, () => (member ? about(member) : []));
    const [place, other] = id && !member ? [main, side] : [side, main]; // the node is gone: the main column has nothing else
    other('transfers', 0, () => []);
    place('transfers', [state.transfers, members.length], () => panel('Transfers', transferList()));
  }
  document.addEventListener('looked', draw, { signal });
  draw();
}

/** @param {string | undefined} id @param {Api.Member | undefined} member @param {boolean} left */
function heading(id, member, left) {
  const back = h('p.crumb', h('a', { href: '#/' }, 'Overview'), ' /');
  if (!id) return [back, h('h1', { tabindex: -1 }, 'Add a node')];
  if (!member && left)
    return [
      back,
      h('h1', { tabindex: -1 }, `${id} has left the cluster`),
      h('p', 'Stop its process if it still runs, and remove the node from the cluster file.'),
    ];
  if (!member)
    return [
      back,
      h('h1', { tabindex: -1 }, id),
      h('p', `${id} is not a member of the cluster. `, h('a', { href: '#/members' }, 'Add a node')),
    ];
  const kind = !member.reachable ? 'bad' : member.status === 'up' ? 'good' : 'soft';
  const word = member.reachable ? member.status : 'unreachable';
  return [back, h('h1', { tabindex: -1 }, id), h('p', badge(kind, word), ` zone ${member.zone}`)];
}

/** @param {Api.Member} m */
const about = (m) =>
  panel(
    'Node',
    facts([
      ['Partitions', `${count(m.replicas)} replicas`],
      ['Weight', String(m.weight)],
      ['Clients (http)', m.http],
      ['Nodes (peer)', m.peer],
      ['Gossip', m.gossip],
    ]),
  );

/** @type {Record<'leave' | 'replace' | 'remove' | 'cancel', [string, string]>} */
const ways = {
  cancel: [
    'Cancel the change',
    'A leaving node stays, and a joining node leaves. A replacement is cancelled for both.',
  ],
  leave: [
    'Decommission',
    'The node transfers its data to the others, then leaves the cluster. Use this for a running node.',
  ],
  replace: [
    'Replace',
    'Another node takes over the partitions of this one. Use this if the machine is lost or gets retired.',
  ],
  remove: [
    'Remove',
    'The node is removed at once, and the others restore its replicas. Use this only if the node is lost without a replacement.',
  ],
};

/** @param {Api.Member} member */
const isChanging = ({ id, status }) =>
  status === 'joining' || status === 'leaving' || !!state.transfers?.waiting.some((w) => w.node === id);

/** @param {Api.Member} member @param {string} chosen @param {(change: Change) => void} choose */
function choices(member, chosen, choose) {
  const { id, status, reachable } = member;
  /** @type {(keyof typeof ways)[]} */
  const open = status === 'up' ? ['leave', 'replace', 'remove'] : [];
  // A change that waits for a lost node goes on without it, once the node is replaced or removed.
  if (status === 'leaving' && !reachable) open.push('replace', 'remove');
  if (status === 'joining' && !reachable) open.push('remove');
  if (isChanging(member)) open.push('cancel');
  const choice = (/** @type {keyof typeof ways} */ change) => {
    const [name, text] = ways[change];
    const main = !chosen && !reachable && change === open.find((c) => c !== 'leave');
    const more = { id: `choose-${change}`, 'aria-pressed': String(chosen === change), class: main ? 'main' : '' };
    return h(
      'div.way',
      button(`${name}…`, () => choose(change), more),
      h('p', text),
    );
  };
  if (!open.length) return panel('', h('p', `${id} is ${status}. Transfers shows its progress.`));
  return panel(status === 'up' ? 'Take this node out of the cluster' : `${id} is ${status}`, open.map(choice));
}

const addresses = {
  http: ['Client address', '10.0.0.4:7101'],
  peer: ['Peer address', '10.0.0.4:7201'],
  gossip: ['Gossip address', '10.0.0.4:7301'],
};
/** Fields of a new node. @param {string} replaced ID of the node that it replaces, or empty */
function nodeFields(replaced) {
  const members = state.cluster?.members ?? [];
  const zones = [...new Set(members.map((m) => m.zone))];
  const zone = members.find((m) => m.id === replaced)?.zone ?? (zones.length > 1 ? '' : (zones[0] ?? 'default'));
  const more = { required: true, spellcheck: 'false', autocapitalize: 'off' };
  const field = (/** @type {string} */ name, /** @type {string} */ label, /** @type {Props} */ own) =>
    h('label.field', h('span', label), h('input', { name, ...more, ...own }));
  return [
    h('p', 'Add the node to the cluster file and start it. Then enter the same settings here:'),
    command(serveCommand('NEW-NODE')),
    h(
      'div.fields',
      field('id', 'Node ID', { placeholder: 'n4' }),
      field('zone', 'Zone', { value: zone, list: 'zones' }),
      h(
        'datalist',
        { id: 'zones' },
        zones.map((z) => h('option', { value: z })),
      ),
      Object.entries(addresses).map(([name, [label, placeholder]]) => field(name, label, { placeholder })),
      field('weight', 'Weight', { type: 'number', min: 1, value: 1 }),
    ),
  ];
}

const titles = {
  join: 'New node',
  leave: 'Decommission',
  replace: 'Replace',
  remove: 'Remove',
  cancel: 'Cancel the change of',
};

/** Form of a change: settings, plan, confirmation. @param {Change} change @param {string} id @param {AbortSignal} signal */
function changeForm(change, id, signal) {
  const plan = h('div.stack', { id: 'plan' });
  const withNode = change === 'join' || change === 'replace';
  /** @type {Record<string, unknown>} */
  let body = { id };
  const place = draftOf(`new node ${id}`);
  // Without accept_data_loss, the node would refuse to show a plan that loses data.
  /** @param {AbortSignal} [signal] @returns {Promise<Api.Plan>} */
  const readPlan = (signal) =>
    json('POST', `/v1/cluster/${change}?preview=true&accept_data_loss=true`, { body, signal, timeout: 30_000 });
  const show = (/** @type {Api.Plan} */ found) =>
    plan.replaceChildren(...confirmation(change, id, found, (acceptDataLoss) => start(found, acceptDataLoss)));
  const preview = async () => {
    keepFocus(plan, () => plan.replaceChildren(h('p.soft', { role: 'status' }, 'Loading the plan…')));
    try {
      show(await readPlan(signal));
    } catch (e) {
      if (signal.aborted) return;
      plan.replaceChildren(h('p.note.bad', { role: 'alert' }, messageOf(e)), h('p', button('Try again', preview)));
    }
  };
  const start = async (/** @type {Api.Plan} */ shown, /** @type {boolean} */ acceptDataLoss) => {
    const current = await readPlan();
    if (risksOf(current) !== risksOf(shown)) {
      keepFocus(plan, () => show(current));
      return say('Not started: the plan has changed since you saw it. Check the new one.', true);
    }
    const query = acceptDataLoss ? '?accept_data_loss=true' : '';
    /** @type {Api.Plan} */
    const begun = await json('POST', `/v1/cluster/${change}${query}`, { body, timeout: 60_000 });
    place.drop();
    say(`${begun.node} is ${begun.status}.`);
    const note = begun.copies ? 'The other nodes restore its replicas.' : 'You can close this page.';
    const started = `Started: ${begun.node} is ${begun.status}. ${note} Progress is shown under Transfers.`;
    keepFocus(plan, () => plan.replaceChildren(h('p.note.good', started)));
    state.measured = -1e9;
    await look();
    await measure();
    document.dispatchEvent(new Event('looked'));
  };
  const submit = act(async (/** @type {SubmitEvent} */ e) => {
    const data = new FormData(/** @type {HTMLFormElement} */ (e.target));
    const node = {
      ...Object.fromEntries([...data].map(([k, v]) => [k, String(v).trim()])),
      weight: Number(data.get('weight')),
    };
    body = change === 'join' ? { node } : { old: id, node };
    await preview();
  });
  if (!withNode) preview();
  const form =
    withNode &&
    h(
      'form.stack',
      { onsubmit: submit, oninput: () => plan.replaceChildren() },
      nodeFields(id),
      h('p', h('button.main', 'Show the plan')),
    );
  if (form) formDraft(form, place);
  return panel(change === 'join' ? titles.join : `${titles[change]} ${id}`, form, plan);
}

/** The parts of a plan that decide which data can be lost. @param {Api.Plan} plan */
const risksOf = ({ change, replaces_status: replaced, cancelled, sets_aside: setsAside, copies = [] }) =>
  JSON.stringify([
    change,
    replaced,
    cancelled,
    setsAside,
    copies.filter((c) => c.lost_partitions).map((c) => c.keyspace),
  ]);

/** What the join of a member does, or '' if it does nothing. @param {Api.Member} member @param {Api.Plan} plan */
function rejoinEffect(member, plan) {
  if (plan.change === 'update') return 'This changes its zone or weight.';
  if (member.status === 'leaving') return 'It is leaving, and this cancels that.';
  return plan.sets_aside ? 'The cluster refuses its present database.' : '';
}

/**
 * The plan of a change and its confirmation. Where data can be lost, the name of the node must be typed.
 * @param {Change} change
 * @param {string} id
 * @param {Api.Plan} plan
 * @param {(acceptDataLoss: boolean) => Promise<void>} start
 */
function confirmation(change, id, plan, start) {
  const member = change === 'join' && state.cluster?.members.find((m) => m.id === plan.node);
  const effect = member && rejoinEffect(member, plan);
  const known = member && h('p.note', `${plan.node} is already a member. ${effect || 'There is nothing to add.'}`);
  if (known && !effect) return [known];
  const copies = plan.copies ?? [];
  const cancelled = Object.entries(plan.cancelled ?? {});
  const lost = change === 'remove' || plan.replaces_status === 'removed' || (copies.length > 0 && !plan.sets_aside);
  const removed = cancelled.find(([, status]) => status === 'removed')?.[0] ?? id;
  const moves = plan.moves.map((m) => [
    `${m.from || '–'} → ${m.to}`,
    count(m.partitions),
    count(m.keys),
    size(m.bytes),
  ]);
  const columns = [['From → to'], ['Partitions', 'num'], ['Keys', 'num'], ['Data', 'num']];
  const sum = plan.moves.length
    ? `${plural(plan.partitions, 'replica')} to transfer: about ${plural(plan.keys, 'key')}, ${size(plan.bytes)}. Clients are served meanwhile.${lost ? ` The other replicas provide the data of ${removed}.` : ''}`
    : 'No data moves.';
  const parts = [
    h('h3', 'Plan'),
    known,
    ...cancelled.map(([node, status]) => h('p', `Cancels the change of ${node}: its status becomes ${status}.`)),
    h('p', sum),
    plan.sets_aside === true && h('p', `${plan.node} sets its database aside and is filled by the other nodes.`),
    ...copies.map(copiesLeft),
    moves.length > 0 && table('Planned transfers', columns, moves),
  ];
  const verb = {
    join: `${member ? 'Update' : 'Add'} ${plan.node}`,
    leave: `Decommission ${id}`,
    remove: `Remove ${id}`,
    replace: `Replace ${id} with ${plan.node}`,
    cancel: `Cancel the change of ${id}`,
  }[change];
  const go = h('button', { type: 'submit', class: lost ? 'danger' : 'main', disabled: lost }, verb);
  const typed = h('input', {
    id: 'confirm',
    autocomplete: 'off',
    spellcheck: 'false',
    autocapitalize: 'off',
    oninput: () => (go.disabled = typed.value.trim() !== removed),
  });
  const accept = h('input', { id: 'accept-data-loss', type: 'checkbox', required: true });
  const warning = [
    h('p.note.warn', `${removed} cannot come back with its present data. Writes that only ${removed} stores are lost.`),
    copies.some((c) => c.lost_partitions) && h('p', h('label', accept, ' Accept the loss of data')),
    h('p', h('label', `Type ${removed} to confirm `, typed)),
  ];
  const form = h('form.stack', { onsubmit: act(() => start(accept.checked)) }, lost && warning, h('p', go));
  return [...parts, form].filter((p) => !!p);
}

/** @param {Api.CopiesLeft} c */
function copiesLeft(c) {
  const left = `Keyspace ${c.keyspace}: at least ${c.left} of ${c.n} copies left.`;
  if (c.lost_partitions)
    return h('p.note.bad', `Keyspace ${c.keyspace}: no copy of ${plural(c.lost_partitions, 'partition')} is left.`);
  if (c.writes_at_risk)
    return h('p.note.warn', `${left} Recent writes with W = ${c.w} may exist only on the missing copies.`);
  return h('p', left);
}

/** @param {string} id */
const openNode = (id) => h('a', { href: `#/members/${id}` }, `Replace or remove ${id}`);

/** Transfers in progress and what the changes wait for. Shown here and in the overview. */
export function transferList() {
  const { transfers, waiting } = state.transfers ?? { transfers: [], waiting: [] };
  const change = (/** @type {Api.Waiting} */ w) =>
    h(
      w.blocked ? 'div.note.warn' : 'div.note',
      h(
        'p',
        h('b', `${w.keyspace ? `Keyspace ${w.keyspace}` : w.node} is ${w.status}`),
        w.since ? [', started ', since(w.since)] : '',
        w.blocked ? [' ', badge('warn', 'blocked')] : '',
      ),
      h('p', `Waiting for ${w.for}${w.now ? `: ${inConsoleTerms(w.now)}` : ''}.`),
      w.blocked && h('p.row', inTheWay().map(openNode)),
    );
  if (!transfers.length && !waiting.length) return [h('p.soft', 'No transfers in progress.')];
  const order = { running: 0, waiting: 1, done: 2 };
  const sorted = [...transfers].sort((a, b) => order[a.state] - order[b.state]);
  const done = transfers.filter((t) => t.state === 'done').length;
  const row = (/** @type {Api.Transfer} */ t) => {
    const running = t.state === 'running';
    const share = t.bytes_total ? t.bytes / t.bytes_total : Number(t.state === 'done');
    const progress = h('progress', { value: share, max: 1, 'aria-label': `${t.from} to ${t.to}` });
    const amount = `${size(t.bytes)} of ${size(t.bytes_total)}, ${count(t.keys)} of ${plural(t.keys_total, 'key')}`;
    const left = t.eta_seconds === undefined ? '–' : t.eta_seconds < 1 ? '<1 s' : duration(t.eta_seconds);
    return [
      h('span.route', `${t.from} → ${t.to}`),
      h('span.amount', progress, h('span.soft', amount)),
      running ? `${size(Math.round(t.rate))}/s` : '–',
      running ? left : t.state,
    ];
  };
  return [
    waiting.map(change),
    transfers.length > 0 && h('p', `${count(done)} of ${plural(transfers.length, 'transfer')} done.`),
    transfers.length > 0 &&
      table('Data transfers', [['From → to'], ['Data'], ['Rate', 'num'], ['Left', 'num']], sorted.map(row)),
  ];
}
