// Observed history of a key. It has the versions that this tab has seen, and the bases of their merges.

/**
 * A version in the observed history of a key.
 * @typedef {object} Seen
 * @property {string} id its dots, joined
 * @property {string[]} dots
 * @property {string[]} [replaced] dots that it replaced, as runs
 * @property {string} label node that coordinated the write and its counter
 * @property {string} name D1, D2, … in the order of observation
 * @property {string} [kind] write, checkpoint, no-context, resolution or bundle
 * @property {string} time
 * @property {number} size
 * @property {boolean} deleted
 * @property {string} sha256
 * @property {string} [type]
 * @property {string} [gist] summary of the value, if it was read
 * @property {string[]} [caption] two lines that show its change
 * @property {string[]} parents
 * @property {boolean} unseen
 * @property {boolean} sure
 * @property {boolean} live
 *
 * @typedef {{writers: {actor: string, node: string}[], nodes: Seen[], earlier: number}} Lineage
 */

/** Splits a dot into its actor and its counter. @param {string} dot @returns {[string, number]} */
const parts = (dot) => {
  const [actor, n] = dot.split(/:(?=\d+$)/);
  return [actor, Number(n)];
};

/** Label of a dot: the node that coordinated the write, then its number. A node that had to start a new count has a ′.
 * The actor of a vote belongs to no node, and is named by the start of its ID.
 * @param {Lineage} lineage @param {Record<string, string>} actors @param {string} dot */
function label(lineage, actors, dot) {
  const [actor, n] = parts(dot),
    node = actors[actor] ?? `#${actor.slice(0, 4)}`;
  if (!lineage.writers.some((w) => w.actor === actor)) lineage.writers.push({ actor, node });
  const count = lineage.writers.filter((w) => w.node === node).findIndex((w) => w.actor === actor);
  return `${node}${'′'.repeat(count)}:${n}`;
}

/**
 * Names a version as the graph does, or by its label if it is not in the graph.
 * @param {Lineage} lineage @param {Record<string, string>} actors @param {string[]} dots
 */
export function nameOf(lineage, actors, dots) {
  const one = (/** @type {string} */ dot) =>
    lineage.nodes.find((n) => n.id === dot)?.name ?? label(lineage, actors, dot);
  return dots.length && dots.length <= 3 ? dots.map(one).join(' + ') : 'merged versions';
}

/** Whether a version has replaced a dot. `replaced` has entries such as ACTOR:3 and ACTOR:1-5. @param {Seen | Api.Version} v @param {string} dot */
const replaces = (v, dot) => {
  const [actor, n] = parts(dot);
  return (v.replaced ?? []).some((run) => {
    const [, owner, first, last] = run.match(/^(.*):(\d+)(?:-(\d+))?$/) ?? [];
    return owner === actor && n >= Number(first) && n <= Number(last ?? first);
  });
};
/** Whether a version comes after another one. One with several dots was merged from the versions with these dots.
 * @param {Seen | Api.Version} v @param {Seen} w */
const follows = (v, w) =>
  v !== w && w.dots.every((d) => replaces(v, d) || (v.dots.length > w.dots.length && v.dots.includes(d)));

/**
 * Finds the observed versions that v directly replaced. `unseen`: it also replaced versions that were not observed. If the nodes
 * do not know what it replaced, it is inferred: the versions that disappeared when it appeared.
 * @param {Lineage} lineage @param {Seen | Api.Version} v @param {string[]} gone
 */
function origin(lineage, v, gone) {
  if (!v.replaced && v.dots.length === 1) return { parents: gone, unseen: !gone.length, sure: false };
  const before = lineage.nodes.filter((w) => follows(v, w));
  const parents = before.filter((w) => !before.some((x) => follows(x, w)));
  /** @param {string} dot */
  const known = (dot) => parents.some((w) => w.dots.includes(dot) || !w.replaced || replaces(w, dot));
  const ends = (v.replaced ?? []).map((run) => run.replace(/:\d+-/, ':')); // the last dot of each run stands for all
  return { parents: parents.map((w) => w.id), unseen: !ends.every(known), sure: true };
}

/** @param {Api.Version} v */
const idOf = (v) => v.dots.join('+');
/** Whether a replica has seen all dots of a version. @param {Api.Replica} r @param {Api.Version} v */
const covers = (r, v) =>
  v.dots.every((d) => {
    const [actor, n] = parts(d);
    return (r.context[actor] ?? 0) >= n;
  });

/**
 * Adds the result of `explain` to the history of a key.
 * @param {Lineage} lineage
 * @param {Api.Explained} explained
 */
export function observe(lineage, explained) {
  const { replicas } = explained;
  /** @type {Map<string, Api.Version>} */
  const found = new Map();
  for (const r of replicas) for (const v of r.versions) found.set(idOf(v), v);
  // A version is current unless a replica has seen it and does not store it any more.
  const stores = (/** @type {Api.Replica} */ r, /** @type {string} */ id) => r.versions.some((v) => idOf(v) === id);
  const standing = [...found].filter(([id, v]) => replicas.every((r) => !covers(r, v) || stores(r, id)));
  const ids = new Set(standing.map(([id]) => id));
  const gone = lineage.nodes.filter((n) => n.live && !ids.has(n.id)).map((n) => n.id);
  const bases = new Set(explained.changes?.steps?.map((s) => s.base?.dots?.join('+')));
  for (const r of replicas) for (const v of r.past ?? []) if (bases.has(idOf(v))) found.set(idOf(v), v);
  const fresh = [...found]
    .filter(([id]) => !lineage.nodes.some((n) => n.id === id))
    .sort((a, b) => Date.parse(a[1].time) - Date.parse(b[1].time));
  for (const [id, v] of fresh) {
    const node = {
      id,
      dots: v.dots,
      replaced: v.replaced,
      label: v.dots.map((d) => label(lineage, explained.actors, d)).join('+'),
      name: '',
      kind: v.kind,
      time: v.time,
      size: v.size,
      deleted: v.deleted,
      sha256: v.sha256,
      type: v.content_type,
      live: true,
      ...origin(lineage, v, gone),
    };
    // A base can appear after its successors, but must come before them.
    const later = lineage.nodes.filter((n) => follows(n, node));
    lineage.nodes.splice(later.length ? lineage.nodes.indexOf(later[0]) : lineage.nodes.length, 0, node);
    for (const n of later) Object.assign(n, origin(lineage, n, []));
  }
  for (const n of lineage.nodes) n.live = ids.has(n.id);
  /** @type {Record<string, number>} */
  const writes = {};
  for (const r of replicas)
    for (const [actor, n] of Object.entries(r.context)) writes[actor] = Math.max(writes[actor] ?? 0, n);
  const total = Object.values(writes).reduce((a, b) => a + b, 0);
  const known = new Set(lineage.nodes.flatMap((n) => n.dots)).size;
  lineage.earlier = Math.max(0, total - known);
  lineage.nodes.forEach((n, i) => {
    n.name = `D${lineage.earlier + i + 1}`;
  });
  return lineage;
}

/** @type {Map<string, Lineage>} */
const kept = new Map(Object.entries(JSON.parse(sessionStorage.getItem('lineage') ?? '{}')));
/**
 * Generation of each keyspace: distinguishes it from a deleted keyspace of the same name.
 * @type {Map<string, number>}
 */
export const generations = new Map();
/** Observed history of a key, kept in this tab. @param {string} keyspace @param {string} key @returns {Lineage} */
export function lineageOf(keyspace, key) {
  const id = `${keyspace} ${generations.get(keyspace)} ${key}`;
  const lineage = kept.get(id) ?? { writers: [], nodes: [], earlier: 0 };
  kept.delete(id); // the latest one is the last of the map
  kept.set(id, lineage);
  return lineage;
}
/** Keeps the history of the last keys when the page is reloaded. */
export function keepLineage() {
  const latest = [...kept].slice(-20).map(([id, l]) => [id, { ...l, nodes: l.nodes.slice(-200) }]);
  try {
    sessionStorage.setItem('lineage', JSON.stringify(Object.fromEntries(latest)));
  } catch {
    sessionStorage.removeItem('lineage'); // the storage is full: the history starts again after a reload
  }
}
