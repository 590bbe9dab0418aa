// Problems of the cluster, derived from `state`: each has its effect on clients and the next step.
import { mayChangeCluster, keyOf, keyText } from './api.js';
import { plural, size, duration, count, shell } from './ui.js';
import { state, hintsFor, releaseOf } from './health.js';
import { inConsoleTerms } from './terms.js';

/**
 * @typedef {object} Trouble
 * @property {'warn' | 'bad'} level
 * @property {string} title
 * @property {string} text effect on clients and next step
 * @property {string[]} [commands]
 * @property {{href: string, text: string}[]} [links]
 */

/** The command that starts a node, with the cluster file of the node that serves this page. @param {string} id */
export const serveCommand = (id) => `dynamo serve -f ${shell(state.cluster?.file ?? 'CLUSTER-FILE')} --node ${id}`;

/** Counts partitions by reachable replicas: `short` of N, `weak` (below a quorum), `lost` (none). */
export function copies() {
  const here = new Set(state.cluster?.members.filter((m) => m.reachable).map((m) => m.id));
  const { n, partitions, primaries } = state.ring ?? { n: 0, partitions: 0, primaries: [] };
  const reachable = primaries.map((p) => p.filter((id) => here.has(id)).length);
  const below = (/** @type {number} */ limit) => reachable.filter((r) => r < limit).length;
  const quorum = Math.floor(n / 2) + 1;
  return { n, quorum, up: here.size, all: partitions, short: below(n), weak: below(quorum), lost: below(1) };
}
/** Describes the effect of unreachable replicas on clients. @param {ReturnType<typeof copies>} copies */
export function effect({ n, quorum, up, all, short, weak, lost }) {
  if (up < quorum)
    return `Requests that need a quorum of ${quorum} fail, because only ${plural(up, 'node')} can be reached.`;
  /** @param {number} x */
  const have = (x) => (x === all ? 'Every key has' : `Keys in ${count(x)} of ${count(all)} partitions have`);
  if (lost)
    return `${have(lost)} no reachable replica: stored values cannot be read until a node is back up. New writes are accepted.`;
  if (weak)
    return `${have(weak)} fewer reachable replicas than a quorum: reads can miss stored values. Writes are accepted.`;
  if (short) return `Reads and writes continue. ${have(short)} ${n - 1} of ${n} replicas reachable.`;
  return 'All replicas are reachable.';
}

/** All problems, most severe first. */
export function problems() {
  const { cluster, transfers, nodes } = state;
  if (!cluster || !state.ring) return [];
  /** @type {Trouble[]} */
  const found = [];
  const silent = cluster.members.filter((m) => !m.reachable);
  const starting = silent.filter((m) => m.status === 'joining');
  const gone = silent.filter((m) => m.status !== 'joining');
  if (gone.length) found.push(unreachable(gone));
  for (const { id } of starting) found.push(notStarted(id));
  for (const [keyspace, { keys, more }] of state.unmerged) found.push(unmerged(keyspace, keys, more));
  for (const horizon of cluster.horizons ?? []) if (horizon.shortened_by) found.push(shortened(horizon));
  /** @type {Record<string, string[]>} */
  const broken = {};
  for (const [id, node] of nodes) {
    found.push(...onNode(id, node));
    for (const keyspace of node.report.quarantined ?? []) (broken[keyspace] ??= []).push(id);
  }
  for (const [keyspace, ids] of Object.entries(broken)) found.push(quarantined(keyspace, ids));
  const reusing = new Set([...nodes.values()].flatMap((node) => node.report.reused_contexts ?? []));
  for (const keyspace of reusing) found.push(reusedContext(keyspace));
  for (const w of transfers?.waiting ?? [])
    // A node that is not running is reported above.
    if (w.blocked && !starting.some((m) => m.id === w.node)) found.push(blocked(w));
  const releases = new Set(cluster.members.flatMap((m) => releaseOf(m.id) ?? []));
  if (releases.size > 1) found.push(mixedReleases([...releases].sort()));
  return found.sort((a, b) => Number(b.level === 'bad') - Number(a.level === 'bad'));
}

/** @param {Api.Member[]} gone @returns {Trouble} */
function unreachable(gone) {
  const c = copies();
  const ids = gone.map((m) => m.id);
  const kept = ids.reduce((sum, id) => sum + hintsFor(id).count, 0);
  const first = Math.min(...ids.map((id) => state.since.get(id) ?? Date.now()));
  const seconds = (Date.now() - first) / 1000;
  const time = seconds < 5 ? 'a few seconds' : `at least ${duration(seconds)}`;
  const held = kept ? `; other nodes hold ${plural(kept, 'hint')}` : '';
  const many = ids.length > 1;
  const names = many ? `${ids.slice(0, -1).join(', ')} and ${ids.at(-1)}` : ids[0];
  return {
    level: c.weak ? 'bad' : 'warn',
    title: `${names} ${many ? 'are' : 'is'} unreachable`,
    text:
      `${effect(c)} Unreachable for ${time}${held}. ` +
      `Restart the ${many ? 'nodes: they recover' : 'node: it recovers'} without further steps. If a machine is lost, replace its node.`,
    commands: ids.slice(0, 3).map(serveCommand),
    links: mayChangeCluster() ? ids.slice(0, 3).map((id) => ({ href: `#/members/${id}`, text: `Replace ${id}` })) : [],
  };
}
/** @param {string} id @returns {Trouble} */
const notStarted = (id) => ({
  level: 'warn',
  title: `${id} is joining but not running`,
  text: 'It gets no data until it runs. Clients are not affected. Add the node to the cluster file and start it:',
  commands: [serveCommand(id)],
});
/** @param {string[]} releases @returns {Trouble} */
const mixedReleases = (releases) => ({
  level: 'warn',
  title: 'The nodes run different releases',
  text: `They are ${releases.join(' and ')}. Clients are not affected. Finish the upgrade: the table of nodes has the release of each.`,
});
/** @param {Api.Horizon} horizon @returns {Trouble} */
const shortened = (horizon) => ({
  level: 'warn',
  title: `The horizon of ${horizon.keyspace} has shrunk to ${duration(horizon.seconds)}`,
  text:
    `${horizon.shortened_by} has too little space for history. Older retries and contexts are refused, ` +
    'and keys may not merge after a longer outage of a node. Raise history_bytes, or add disk space.',
});
/** @param {string} keyspace @returns {Trouble} */
const reusedContext = (keyspace) => ({
  level: 'warn',
  title: `A client of ${keyspace} reuses contexts`,
  text:
    'In the last 15 minutes, different values were saved with one context (reused-context), so a change may count twice. ' +
    'Make the client send the context of its latest response with each save.',
});
/** @param {Api.Waiting} w @returns {Trouble} */
const blocked = (w) => ({
  level: 'warn',
  title: w.keyspace ? `Keyspace ${w.keyspace}: the change of N is blocked` : `${w.node}: ${w.status} is blocked`,
  text: `Waiting for ${w.for}${w.now ? `: ${inConsoleTerms(w.now)}` : ''}. Clients are not affected.`,
  links: inTheWay().map((id) => ({ href: `#/members/${id}`, text: `Replace or remove ${id}` })),
});
/** Unreachable members, which hold up every change of the membership. */
export const inTheWay = () =>
  mayChangeCluster() ? (state.cluster?.members ?? []).filter((m) => !m.reachable).map((m) => m.id) : [];
/** @param {string} keyspace @param {string[]} ids @returns {Trouble} */
const quarantined = (keyspace, ids) => ({
  level: 'bad',
  title: `Resolver of ${keyspace} is quarantined`,
  text:
    `It failed too often or broke a merge law. Clients of ${ids.join(', ')} get the siblings; no data is lost. ` +
    'Open it to see the reason, then activate a fix or roll back.',
  links: [{ href: `#/resolvers/${keyspace}`, text: `Open the resolver of ${keyspace}` }],
});

/** @param {string} keyspace @param {Api.Conflict[]} keys @param {boolean} more @returns {Trouble} */
const unmerged = (keyspace, keys, more) => ({
  level: 'warn',
  title: `${more ? 'At least ' : ''}${plural(keys.length, 'key')} of ${keyspace} cannot be merged`,
  text: 'Clients get the siblings instead of one value; no data is lost. Open a key to see the reason, then keep one sibling or fix the resolver.',
  links: [
    ...keys.slice(0, 3).map((c) => ({ href: `#/key/${keyspace}/${keyOf(c)}`, text: keyText(keyOf(c)).slice(0, 60) })),
    { href: `#/resolvers/${keyspace}`, text: `Conflicts of ${keyspace}` },
  ],
});

/** Problems that one node reports. @param {string} id @param {import('./health.js').NodeHealth} node */
function onNode(id, { report, samples }) {
  /** @type {Trouble[]} */
  const found = [];
  /** @param {Trouble['level']} level @param {string} title @param {string} text @param {Trouble['links']} [links] */
  const add = (level, title, text, links) => found.push({ level, title, text, links });
  const { disk, ready, reason } = report;
  if (!disk) return found; // unreachable
  if (!ready)
    add(
      'warn',
      `${id} is not ready`,
      `It rejects requests; other nodes accept them. Reason: ${inConsoleTerms(reason ?? '')}.`,
    );
  if (disk.full)
    add(
      'bad',
      `${id}: disk full`,
      `${id} rejects writes until space is available; other nodes accept them. Reads continue. Free space or enlarge the disk; no restart is needed.`,
    );
  else if (disk.free_bytes < 2 * disk.watermark_bytes)
    add(
      'warn',
      `${id}: disk almost full`,
      `${size(disk.free_bytes)} are free; below ${size(disk.watermark_bytes)} the node rejects writes. Free space or enlarge the disk.`,
    );
  if (disk.stalled)
    add(
      'bad',
      `${id}: disk hangs or is too slow`,
      `${id} rejects writes until its disk has caught up; other nodes accept them. If the disk hangs, they take its reads too. Reason: ${disk.stalled}.`,
    );
  if (disk.corrupt_reads) {
    const pending = disk.corrupt_pending;
    const repair = pending ? `, ${pending} are being restored` : '; they are restored from other replicas';
    const text = `${plural(disk.corrupt_reads, 'record')} failed the checksum${repair}. Replace the disk if the number grows.`;
    add('warn', `${id}: corrupt records`, text);
  }
  const clock = report.clock_seconds ?? 0;
  if (Math.abs(clock) >= 60)
    add(
      'warn',
      `${id}: wrong clock`,
      `It is ${Math.round(Math.abs(clock) / 60)} minutes ${clock < 0 ? 'behind' : 'ahead of'} the clocks of most nodes. Correct it, and synchronize it with NTP.`,
    );
  /** Events of the last 30 seconds. @param {'errors' | 'failures'} name */
  const lately = (name) =>
    Math.round(samples.slice(-15).reduce((sum, s) => sum + (s[name] ?? 0) * (s.seconds ?? 0), 0));
  // Single errors are normal when a node stops.
  if (lately('errors') >= 3)
    add(
      'warn',
      `${id} returns server errors`,
      `${count(lately('errors'))} responses in the last 30 s were 5xx: quorum not met, overload, a quota or a full disk. The log of ${id} has the causes, and the overview shows the errors of each keyspace.`,
    );
  if (lately('failures'))
    add('warn', `Merges fail on ${id}`, 'A resolver rejects live values or crashes. Clients get the siblings.', [
      { href: '#/resolvers', text: 'Open resolvers' },
    ]);
  return found;
}
