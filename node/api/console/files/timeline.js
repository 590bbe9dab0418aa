// The history of a key: its versions with their changes, the value at the time of each, and reverts.
import { listVersions, read, revert, messageOf, Problem } from './api.js';
import {
  h,
  button,
  regions,
  panel,
  badge,
  valueView,
  act,
  say,
  since,
  failure,
  command,
  forKey,
  plural,
} from './ui.js';
import { attributesView } from './attributes.js';
import { differences } from './changes.js';

const [firstLimit, maxLimit] = [10, 1000];

/** Local time with milliseconds, because versions can be that close. @param {string} time */
const clock = (time) =>
  new Date(time).toLocaleString('en', {
    month: 'short',
    day: 'numeric',
    hour: '2-digit',
    minute: '2-digit',
    second: '2-digit',
    fractionalSecondDigits: 3,
    hourCycle: 'h23',
  });

/** @param {Api.HistoryVersion} version */
function change(version) {
  if (version.kind === 'erased') return h('p.soft', 'The value has expired or was purged.');
  if (version.kind === 'delete') return null;
  if (version.kind === 'checkpoint' && version.merge)
    return [h('p', h('code', version.preview)), mergeView(version.merge)];
  return version.diff ? differences(version) : h('p', h('code', version.preview));
}

/** What a stored merge has changed in each of its sides. @param {NonNullable<Api.HistoryVersion['merge']>} merge */
function mergeView({ sides, sides_omitted: omitted }) {
  const card = (/** @type {Api.HistorySide} */ side) =>
    h(
      'div.card',
      h('h3', `Compared with the ${side.deleted ? 'delete' : 'version'} of ${clock(side.time)}`),
      differences(side),
    );
  return [
    h('div.cards.sides', sides.map(card)),
    !!omitted && h('p.soft', `${plural(omitted, 'earlier side')} not shown.`),
  ];
}

/** The row of a merge that no version stands for, below the write that has read it. @param {Api.HistoryVersion} version */
function mergeEntry({ kind, merge }) {
  if (!merge || kind === 'checkpoint') return null;
  const title = h('p', badge('soft', 'merge'), ' ', h('span.soft', 'The next write started from this merged value.'));
  return h('li.merge', h('div.row', title), mergeView(merge));
}

/**
 * Returns the panel, and a function that loads the versions again if `state` differs from that of its last call.
 * @param {{keyspace: string, key: string, signal: AbortSignal, changed: () => Promise<unknown>}} options
 */
export function timeline({ keyspace, key, signal, changed }) {
  const box = h('div');
  const part = regions(box);
  let limit = firstLimit;
  /** @type {Api.KeyHistory | null} */
  let listed = null;
  let problem = '';
  /** What is shown below one version. The list does not move meanwhile. @type {{dot: string, content: Element} | null} */
  let opened = null;
  let opens = 0;
  let [wanted, loaded, loading] = ['', '', false];

  /** @param {string} state */
  async function update(state) {
    wanted = state;
    if (loading || opened || loaded === `${limit} ${state}`) return;
    loading = true;
    try {
      const requested = `${limit} ${state}`;
      const found = await listVersions(keyspace, key, limit, signal);
      if (!opened) [listed, loaded, problem] = [found, requested, ''];
    } catch (e) {
      if (!(e instanceof Problem) && !signal.aborted) throw e;
      problem = messageOf(e);
    } finally {
      loading = false;
    }
    draw();
  }

  function close() {
    opened = null;
    draw();
    return update(wanted);
  }

  /** @param {Api.HistoryVersion} version @param {(time: string) => Promise<Child>} load */
  const opener = ({ dot, time }, load) =>
    act(async () => {
      const mine = { dot, content: h('div.note', { role: 'status' }, h('p.soft', 'Loading.')) };
      opened = mine;
      opens++;
      draw();
      const content = await load(time).catch((e) => [failure(e), h('p', button('Close', close))]);
      mine.content.replaceChildren(h('div.stack', content));
    });

  /** @param {string} time */
  async function view(time) {
    const { status, siblings } = await read(keyspace, key, { at: time, signal });
    return [
      h('h3', `Value at ${clock(time)}`),
      status === 404 && h('p', 'The key had no value.'),
      status === 300 && h('p', 'The key had concurrent values.'),
      siblings.map((value) => [valueView(value, 'Earlier value'), attributesView(value)]),
      command(forKey('kv get', keyspace, key, '', time)),
      h('p', button('Close', close)),
    ];
  }

  /** @type {Record<string, string>} */
  const noEffect = {
    unchanged: 'The key already has this value.',
    already_reverted: 'The key was already reverted to this time, and a second revert does nothing.',
  };

  /** Shows the dry run of a revert. @param {string} time */
  async function plan(time) {
    const planned = await revert(keyspace, key, time, true);
    const confirm = async () => {
      const { outcome } = await revert(keyspace, key, time, false);
      say(noEffect[outcome] ?? 'Reverted.');
      opened = null;
      draw();
      await changed();
    };
    const heading = h('h3', `Revert to the value at ${clock(time)}`);
    if (planned.outcome in noEffect)
      return [heading, h('p', noEffect[planned.outcome]), h('p', button('Close', close))];
    return [
      heading,
      differences(planned),
      h('p.soft', 'The revert is a new version, so you can undo it too.'),
      h('p.row', button('Confirm revert', act(confirm), { class: 'main' }), button('Cancel', close)),
    ];
  }

  /** @param {Api.HistoryVersion} version */
  function entry(version) {
    const { dot, time, kind } = version;
    const actions = kind !== 'erased' && [
      button('View', opener(version, view), { 'aria-label': `View ${dot}` }),
      button('Revert', opener(version, plan), { 'aria-label': `Revert to ${dot}` }),
    ];
    const title = [h('b', clock(time)), ' ', badge(kind === 'delete' ? 'bad' : 'soft', kind), ' '];
    return h(
      `li.${kind}`,
      h('div.row', h('p.grow', title, h('span.soft', since(time))), actions),
      change(version),
      opened?.dot === dot && opened.content,
    );
  }

  function showOlder() {
    limit = Math.min(limit * 10, maxLimit);
    return close();
  }

  function draw() {
    const { versions = [], complete = true, truncated = false } = listed ?? {};
    const rows = () => versions.map((version) => [entry(version), mergeEntry(version)]);
    part('history', [listed, problem, opened && opens], () =>
      panel(
        'History',
        problem && h('p.note.warn', h('b', listed ? 'Out of date. ' : 'Not available. '), problem),
        versions.length > 0 && h('ol.timeline', { 'aria-label': 'Versions, newest first' }, rows()),
        !versions.length && !problem && h('p.soft', listed ? 'The version log has no versions.' : 'Loading.'),
        !complete && h('p.note.warn', h('b', 'Incomplete. '), 'Some versions are missing from the version log.'),
        truncated && limit < maxLimit && h('p', button('Show older versions', act(showOlder))),
        truncated && limit === maxLimit && h('p.soft', 'Older versions are not shown.'),
        command(forKey('kv history', keyspace, key)),
      ),
    );
  }

  draw();
  return { element: box, update };
}
