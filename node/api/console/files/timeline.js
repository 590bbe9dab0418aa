// The history of a key: its versions with their changes, the value at the time of each, and reverts.
import { may, listVersions, read, revert, messageOf, Problem } from './api.js';
import {
  h,
  button,
  regions,
  panel,
  badge,
  valueView,
  gist,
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
import { reveal } from './confirm.js';
import { afterPress } from './press.js';

const [firstLimit, maxLimit] = [10, 1000];
/** Bounds the dry runs for one revert; see `dryRun`. */
const maxReverts = 100;

/** Takes the place of the history in a keyspace without ancestors. @param {string} keyspace */
export const withoutHistory = (keyspace) =>
  h(
    'p.soft',
    `This key has no history, because the option ancestors of ${keyspace} is off. `,
    may('admin') && h('a', { href: `#/keyspaces?settings=${keyspace}` }, 'Change the setting “Ancestors”'),
  );

const needsAllNodes = 'The history needs all nodes that store this key, and one of them is unreachable.';
/** Whether a request has failed for that reason, without any effect. @param {unknown} e */
const lacksNode = (e) =>
  e instanceof Problem && !e.maybeStored && ['quorum_unmet', 'history_unreachable'].includes(e.code);

const whyMissing = 'Nodes keep versions for about a day, and only from the time at which ancestors were turned on.';
/** An error of a view or a revert. @param {unknown} e */
const historyFailure = (e) => [
  failure(lacksNode(e) ? needsAllNodes : e),
  e instanceof Problem && e.code === 'history_missing' && h('p', `${whyMissing} A backup may still have the value.`),
];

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

/** The length of a value in a row. */
const gistLength = 120;
/** Says what a read at the time of a version has found. @param {import('./api.js').Reading} reading */
function valueAtTime({ status, siblings }) {
  if (status === 300) return [`The key then had ${plural(siblings.length, 'sibling')}. “View” shows them.`];
  const value = status === 404 ? 'no value' : h('code', gist(siblings[0], gistLength));
  return ['With concurrent writes, the key then had ', value, '. “View” and “Revert” use that.'];
}

/**
 * Returns the panel, and a function that loads the versions again if `state` differs from that of its last call.
 * @param {{keyspace: string, key: string, signal: AbortSignal, reread: () => Promise<import('./key.js').Look | null>}} options
 */
export function timeline({ keyspace, key, signal, reread }) {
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

  /**
   * A version with concurrent writes shows its own change, but a revert restores what the key had at its time. These
   * are the notes that name that value, by dot.
   * @type {Map<string, HTMLElement>}
   */
  let notes = new Map();

  /** @param {Api.KeyHistory} found */
  function setListed(found) {
    listed = found;
    const concurrent = found.versions.filter((v) => v.concurrent);
    const unknown = () =>
      h('p.soft', 'With concurrent writes, the key then may have had another value. “View” shows it.');
    notes = new Map(concurrent.map(({ dot }) => [dot, notes.get(dot) ?? unknown()]));
    fillNotes(concurrent, notes);
  }

  /**
   * Reads one value at a time, because the node merges each anew, and stops when the list is replaced.
   * @param {Api.HistoryVersion[]} versions
   * @param {typeof notes} own
   */
  async function fillNotes(versions, own) {
    for (const { dot, time } of versions) {
      const reading = await read(keyspace, key, { at: time, signal }).catch(() => null); // “View” shows the error
      const note = own.get(dot);
      if (reading && note) afterPress(note, () => note.replaceChildren(...valueAtTime(reading)));
      if (signal.aborted || own !== notes) return;
    }
  }

  /** @param {string} state */
  async function update(state) {
    wanted = state;
    if (loading || opened || loaded === `${limit} ${state}`) return;
    loading = true;
    try {
      const requested = `${limit} ${state}`;
      const found = await listVersions(keyspace, key, limit, signal);
      if (!opened) {
        setListed(found);
        [loaded, problem] = [requested, ''];
      }
    } catch (e) {
      if (!(e instanceof Problem) && !signal.aborted) throw e;
      problem = lacksNode(e) ? needsAllNodes : messageOf(e);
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

  /** Shows something below a version. @param {Api.HistoryVersion} version @param {() => Promise<Child>} load */
  async function open({ dot }, load) {
    const content = h('div.note', { role: 'status' }, h('p.soft', 'Loading.'));
    opened = { dot, content };
    opens++;
    draw();
    const parts = await load().catch((e) => [historyFailure(e), h('p', button('Close', close))]);
    content.replaceChildren(h('div.stack', parts));
    return content;
  }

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
    already_reverted: 'The key has already been reverted to this time.',
  };

  /**
   * Tries a revert. Of all reverts to one time only the first takes effect, so this looks for an unused millisecond
   * before the next version.
   * @param {string} time
   */
  async function dryRun(time) {
    const start = Date.parse(time);
    const later = (listed?.versions ?? []).map((v) => Date.parse(v.time)).filter((ms) => ms > start);
    const end = Math.min(start + maxReverts, ...later);
    for (let ms = start; ; ms++) {
      const to = new Date(ms).toISOString();
      const planned = await revert(keyspace, key, to, { dryRun: true });
      if (planned.outcome !== 'already_reverted' || ms + 1 >= end) return { to, planned };
    }
  }

  /**
   * Shows what a revert would change. Its confirmation holds only for this state of the key, unless that keeps changing.
   * @param {Api.HistoryVersion} version
   * @param {number} refusals how often the key has changed before the confirmation
   * @returns {Promise<Child>}
   */
  async function plan(version, refusals) {
    const look = await reread();
    if (!look || look.failed) throw look?.failed ?? new Error('The key cannot be read. Try again.');
    const { to, planned } = await dryRun(version.time);
    const isBusy = refusals > 1;
    const confirm = async () => {
      try {
        const { outcome } = await revert(keyspace, key, to, { etag: isBusy ? undefined : look.reader.etag });
        say(noEffect[outcome] ?? 'Reverted.');
      } catch (e) {
        if (lacksNode(e)) return say(`Not reverted. ${needsAllNodes}`, true);
        if (!(e instanceof Problem) || e.status !== 412) throw e;
        return reveal(await open(version, () => plan(version, refusals + 1)));
      }
      opened = null;
      draw();
      await reread();
    };
    const heading = h('h3', `Revert to the value at ${clock(version.time)}`);
    if (planned.outcome in noEffect)
      return [heading, h('p', noEffect[planned.outcome]), h('p', button('Close', close))];
    const [label, style] = refusals ? ['Revert anyway', 'danger'] : ['Confirm revert', 'main'];
    return [
      heading,
      refusals > 0 && h('p.note.bad', { role: 'alert' }, 'Not reverted. The key has changed since you saw it.'),
      differences(planned),
      isBusy && h('p', `“${label}” replaces whatever the key holds, also writes that this page does not show.`),
      h('p.soft', 'The revert is a new version, so you can undo it too.'),
      h('p.row', button(label, act(confirm), { class: style }), button('Cancel', close)),
    ];
  }

  /** @param {Api.HistoryVersion} version */
  function entry(version) {
    const { dot, time, kind } = version;
    const opener = (/** @type {() => Promise<Child>} */ load) => act(() => open(version, load));
    const [onView, onRevert] = [opener(() => view(time)), opener(() => plan(version, 0))];
    const actions = kind !== 'erased' && [
      button('View', onView, { 'aria-label': `View ${dot}` }),
      button('Revert', onRevert, { 'aria-label': `Revert to ${dot}` }),
    ];
    const title = [h('b', clock(time)), ' ', badge(kind === 'delete' ? 'bad' : 'soft', kind), ' '];
    return h(
      `li.${kind}`,
      h('div.row', h('p.grow', title, h('span.soft', since(time))), actions),
      change(version),
      notes.get(dot),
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
        !versions.length && !problem && h('p.soft', listed ? `There are no versions. ${whyMissing}` : 'Loading.'),
        !complete && h('p.note.warn', h('b', 'Incomplete. '), `Some versions are missing. ${whyMissing}`),
        truncated && limit < maxLimit && h('p', button('Show older versions', act(showOlder))),
        truncated && limit === maxLimit && h('p.soft', 'Older versions are not shown.'),
        command(forKey('kv history', keyspace, key)),
      ),
    );
  }

  draw();
  return { element: box, update };
}
