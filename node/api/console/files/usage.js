// Usage of keyspaces: which ones load the cluster most, and how much of its quota each one uses.
import { json, poll, messageOf } from './api.js';
import { inConsoleTerms } from './terms.js';
import { h, regions, panel, table, size, limit, rate, millis, count } from './ui.js';

/**
 * @typedef {{at: number, nodes: Api.NodeUsage[]}} Reading
 *
 * The use of a quota on the node that stores the most.
 * @typedef {{node: string, bytes: number, max: number, estimated: boolean}} Quota
 *
 * One keyspace over all nodes. Rates are per second, and undefined until there are two readings.
 * @typedef {object} Row
 * @property {string} name
 * @property {Record<Rate, number> | undefined} rates
 * @property {number} stored
 * @property {boolean} estimated
 * @property {number} history
 * @property {Quota | undefined} quota
 *
 * @typedef {keyof typeof counters} Rate
 */

const shownRows = 8;
/** Rates are averages over this many readings. */
const keptReadings = 6;

/** The counters that are shown as rates. A batch counts once for each of its lines. */
const counters = {
  requests: (/** @type {Api.KeyspaceUsage} */ k) => k.reads + k.writes + Math.max(k.batches, k.batch_lines),
  errors: (/** @type {Api.KeyspaceUsage} */ k) => k.overloaded + k.over_quota + k.other_errors,
  requestTime: (/** @type {Api.KeyspaceUsage} */ k) => k.request_seconds,
  mergeTime: (/** @type {Api.KeyspaceUsage} */ k) => k.merge_seconds,
  traffic: (/** @type {Api.KeyspaceUsage} */ k) => k.received_bytes + k.sent_bytes,
};
const rateNames = /** @type {Rate[]} */ (Object.keys(counters));

/** The figures by which the table can be sorted. @type {Record<string, (row: Row) => number>} */
const orders = {
  'Request time': (r) => r.rates?.requestTime ?? 0,
  Requests: (r) => r.rates?.requests ?? 0,
  Errors: (r) => r.rates?.errors ?? 0,
  'Merge time': (r) => r.rates?.mergeTime ?? 0,
  Traffic: (r) => r.rates?.traffic ?? 0,
  Stored: (r) => r.stored,
  History: (r) => r.history,
  Quota: (r) => (r.quota ? r.quota.bytes / r.quota.max : -1),
};

/** @param {AbortSignal} signal @returns {Promise<Reading>} */
async function read(signal) {
  /** @type {{nodes: Api.NodeUsage[]}} */
  const { nodes } = await json('GET', '/v1/cluster/usage', { signal });
  return { at: performance.now(), nodes };
}

/** Adds up the nodes of a reading. @param {Reading} now @param {Reading} [before] @returns {Row[]} */
function summarize(now, before) {
  const seconds = before ? (now.at - before.at) / 1000 : 0;
  /** @type {Map<string, Row>} */
  const rows = new Map();
  for (const node of now.nodes) {
    const earlier = new Map(before?.nodes.find((n) => n.id === node.id)?.keyspaces.map((k) => [k.name, k]));
    for (const k of node.keyspaces) {
      /** @type {Row} */
      const row = rows.get(k.name) ?? {
        name: k.name,
        rates: undefined,
        stored: 0,
        estimated: false,
        history: 0,
        quota: undefined,
      };
      rows.set(k.name, row);
      row.stored += k.stored_bytes;
      row.estimated ||= !!k.estimated;
      row.history += k.history_bytes;
      if (k.max_bytes && k.stored_bytes > (row.quota?.bytes ?? -1)) {
        row.quota = { node: node.id, bytes: k.stored_bytes, max: k.max_bytes, estimated: !!k.estimated };
      }
      addRates(row, k, earlier.get(k.name), seconds);
    }
  }
  return [...rows.values()];
}

/**
 * Adds the rates of one node to a row.
 * @param {Row} row
 * @param {Api.KeyspaceUsage} now
 * @param {Api.KeyspaceUsage | undefined} before
 * @param {number} seconds
 */
function addRates(row, now, before, seconds) {
  if (before?.generation !== now.generation) return;
  const wasRestarted = rateNames.some((name) => counters[name](now) < counters[name](before));
  if (wasRestarted) return;
  row.rates ??= { requests: 0, errors: 0, requestTime: 0, mergeTime: 0, traffic: 0 };
  for (const name of rateNames) row.rates[name] += (counters[name](now) - counters[name](before)) / seconds;
}

/** @param {Reading} reading */
const missingNodes = (reading) =>
  reading.nodes.filter((n) => n.error).map((n) => `Not included: ${n.id} (${inConsoleTerms(n.error ?? '')}).`);
/** @param {unknown} e */
const loadFailure = (e) => `The usage could not be loaded. ${messageOf(e)}`;

/** Table of all keyspaces that have a quota, the fullest first. @param {AbortSignal} signal */
export function quotaPanel(signal) {
  const box = panel('Quotas');
  const columns = [['Keyspace'], ['Fullest node'], ['Stored there', 'num'], ['Quota per node', 'num']];
  const show = (/** @type {Reading} */ reading) => {
    const sorted = summarize(reading).sort((a, b) => orders.Quota(b) - orders.Quota(a));
    const rows = sorted.flatMap(({ name, quota }) =>
      quota ? [[h('b.wrap', name), quota.node, size(quota.bytes), quotaView(name, quota)]] : [],
    );
    box.append(table('Use of quotas', columns, rows), ...missingNodes(reading).map((note) => h('p.soft', note)));
  };
  read(signal).then(show, (e) => box.append(h('p.soft', loadFailure(e))));
  return box;
}

/** @param {string} keyspace @param {Quota} quota */
function quotaView(keyspace, { node, bytes, max, estimated }) {
  const percent = Math.floor((100 * bytes) / max);
  const label = `Quota of ${keyspace}: ${size(bytes)} on ${node}`;
  return h(
    'span.amount.quota',
    { title: label },
    h(bytes > max ? 'span.bad' : 'span', `${estimated ? '≈ ' : ''}${count(percent)} % of ${limit(max)}`),
    h('progress', { max, value: Math.min(bytes, max), 'aria-label': label }),
  );
}

const usageColumns = [
  ['Keyspace'],
  ...['Requests/s', 'Errors/s', 'Request time/s', 'Merge time/s', 'Traffic/s', 'Stored', 'History', 'Quota'].map(
    (title) => [title, 'num'],
  ),
];
/** @param {number} [seconds] */
const time = (seconds) => (seconds === 0 ? '0' : millis(seconds));

/** @param {Row} row */
const cells = ({ name, rates, stored, estimated, history, quota }) => [
  h('b.wrap', name),
  rate(rates?.requests),
  h(rates?.errors ? 'span.bad' : 'span', rate(rates?.errors)),
  time(rates?.requestTime),
  time(rates?.mergeTime),
  size(rates && Math.round(rates.traffic)),
  `${estimated ? '≈ ' : ''}${size(stored)}`,
  size(history),
  quota ? quotaView(name, quota) : '–',
];

/** Table of the heaviest keyspaces. It refreshes itself until the signal is aborted. @param {AbortSignal} signal */
export function heaviestKeyspaces(signal) {
  /** @type {Reading[]} */
  const readings = [];
  let failure = '';
  const order = h(
    'select',
    { name: 'order', onchange: () => draw() },
    Object.keys(orders).map((name) => h('option', name)),
  );
  const body = h('div');
  const region = regions(body);

  function draw() {
    const now = readings.at(-1);
    const weight = orders[order.value];
    const all = now ? summarize(now, readings.length > 1 ? readings[0] : undefined) : [];
    all.sort((a, b) => weight(b) - weight(a) || b.stored - a.stored || a.name.localeCompare(b.name));
    const rows = all.slice(0, shownRows);
    const notes = [
      failure,
      all.length > rows.length &&
        `The first ${rows.length} of ${count(all.length)} keyspaces. The page Keyspaces shows all quotas.`,
      ...(now ? missingNodes(now) : []),
    ].filter(Boolean);
    region('table', [rows, notes], () => [
      rows.length > 0 && h('div.scroll', table('Usage of keyspaces', usageColumns, rows.map(cells))),
      notes.map((note) => h('p.soft', note)),
    ]);
  }
  poll(signal, 2000, async () => {
    try {
      readings.push(await read(signal));
      readings.splice(0, readings.length - keptReadings);
      failure = '';
    } catch (e) {
      readings.length = 0; // old figures must not pass for current ones
      failure = loadFailure(e);
      throw e;
    } finally {
      draw();
    }
  });
  return panel(
    '',
    h('div.row.between', h('h2', 'Heaviest keyspaces'), h('label', 'Sort by ', order)),
    body,
    h('p.soft', 'Figures are totals of all nodes and replicas. The quota is that of the node that stores the most.'),
  );
}
