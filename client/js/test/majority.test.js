// When an update under lww drops its condition, and what its errors say, on virtual time.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client, DynamoError } from 'dynamo-client';
import { sleep } from '../dist/sleep.js';
import { replace, VirtualClock } from './simulation/clock.js';

const FOREVER_MS = 1e6;
const HEADERS = { 'x-dynamo-node': 'n1', 'x-dynamo-context': 'AQ', 'x-dynamo-needs-condition': 'true', etag: '"1"' };

function refusal(code, status = 503) {
  const headers = { 'content-type': 'application/problem+json', 'x-request-id': 'r1' };
  return new Response(JSON.stringify({ code, detail: 'refused', maybe_stored: false }), { status, headers });
}

/** A node that reaches no majority, a node that does, and a machine that is off. */
const minority = () => ({ ms: 2, strict: () => refusal('quorum_unmet') });
const majority = (ms = 2) => ({ ms, strict: () => new Response('0', { headers: HEADERS }) });
const silent = () => ({ ms: FOREVER_MS });

/** Has an endpoint for each node. Those answer after `ms`. Ordinary reads are partial, and `strict` answers the others. */
class Cluster {
  checks = [];
  puts = [];
  probes = 0;
  running = 0;

  constructor(t, nodes, options = {}) {
    this.nodes = nodes;
    this.clock = new VirtualClock(t);
    replace(t, Math, 'random', () => 0); // the client begins at the first endpoint
    replace(t, globalThis, 'fetch', (url, init) => this.#respond(new URL(url), init));
    this.client = new Client({ endpoints: nodes.map((_, i) => `http://127.0.0.1:${i + 1}`), ...options });
  }

  async #respond({ port, pathname, searchParams }, init) {
    const [node, headers] = [this.nodes[port - 1], new Headers(init.headers)];
    if (headers.get('x-dynamo-check-majority') === 'true') this.checks.push(`${port} ${searchParams}`);
    if (pathname === '/readyz') this.probes++;
    this.running++;
    await sleep(node.ms, init.signal).finally(() => this.running--);
    if (init.method === 'PUT') this.puts.push(headers.has('if-match') ? 'conditional' : 'plain');
    if (init.method === 'PUT' || pathname === '/readyz') return new Response(null, { status: 204, headers: HEADERS });
    if (searchParams.get('sloppy') === 'false') return node.strict(init);
    return new Response('0', { headers: { ...HEADERS, 'x-dynamo-inexact': 'partial' } });
  }

  /** Returns the result or the error of an update, and its time. It is aborted after `limitMs`. */
  async update({ limitMs = FOREVER_MS, change = () => '1', ...options } = {}) {
    const [started, controller] = [this.clock.now, new AbortController()];
    const timer = setTimeout(() => controller.abort(new Error('too late')), limitMs);
    let ended;
    const end = (outcome) => {
      ended = { outcome, ms: this.clock.now - started, reason: controller.signal.reason };
    };
    this.client.update('ks', 'k', change, { ...options, signal: controller.signal }).then(end, end);
    while (!ended) await this.clock.advance(250);
    clearTimeout(timer);
    return ended;
  }
}

test('a check sends a strict read with its header to each endpoint', async (t) => {
  const cluster = new Cluster(t, [minority(), minority()]);
  const { outcome } = await cluster.update();
  const checks = [1, 2].map((port) => `${port} key=k&r=quorum&sloppy=false&timeout=2s`);
  assert.deepEqual([cluster.checks, cluster.puts, outcome.inexact], [checks, ['plain'], 'partial']);
});

for (const [served, put] of [
  [[], 'plain'],
  [[5, 6], 'conditional'],
]) {
  test(`the only endpoint gets five reads, and then a ${put} put`, async (t) => {
    let reads = 0;
    const strict = () => (served.includes(++reads) ? majority() : minority()).strict();
    const cluster = new Cluster(t, [{ ms: 2, strict }]);
    await cluster.update();
    assert.deepEqual([cluster.checks.length, cluster.probes, cluster.puts], [5, 0, [put]]);
  });
}

for (const limitMs of [FOREVER_MS, 1000]) {
  test(`two silent nodes delay only the calls of the first seconds, with a limit of ${limitMs} ms`, async (t) => {
    const cluster = new Cluster(t, [minority(), silent(), minority(), silent(), minority()]);
    const started = cluster.clock.now;
    while (cluster.clock.now - started < 2500) {
      const { outcome, reason, ms } = await cluster.update({ limitMs });
      assert.ok(ms >= Math.min(limitMs, 2500) && (reason ? outcome === reason : outcome.inexact), `${ms} ms`);
    }
    while (cluster.clock.now - started < 30000) {
      const { outcome, ms } = await cluster.update({ limitMs });
      assert.deepEqual([outcome.inexact, ms < 250], ['partial', true]);
    }
    assert.ok(cluster.probes <= 5 * 30, `${cluster.probes} probes`);
  });

  test(`a slow node never counts as missing, with a limit of ${limitMs} ms`, async (t) => {
    const cluster = new Cluster(t, [minority(), majority(2000), silent()]);
    for (let i = 0; i < 15; i++) await cluster.update({ limitMs });
    assert.ok(!cluster.puts.includes('plain'));
    if (limitMs === FOREVER_MS) assert.equal(cluster.puts.length, 15);
  });
}

for (const [name, faults, fault, put] of [
  ['the connection breaks', 1, () => Promise.reject(new TypeError('other side closed')), 'conditional'],
  ['the process stalls', 1, stall, 'conditional'],
  ['all connections break', 100, () => Promise.reject(new TypeError('other side closed')), 'plain'],
]) {
  test(`the put is ${put} if ${name} during a check`, async (t) => {
    let reads = 0;
    const strict = (init) => (++reads > faults ? majority().strict() : fault(init));
    const cluster = new Cluster(t, [minority(), { ms: 2, strict }]);
    await cluster.update();
    assert.deepEqual(cluster.puts, [put]);
  });
}

/** Makes the timers 3 s late, and lets them run before the response is seen. */
function stall({ signal }) {
  const { now } = performance;
  performance.now = () => now() + 3000; // the clock restores it
  return sleep(FOREVER_MS, signal);
}

test('an update succeeds if the majority disappears after the check', async (t) => {
  let reads = 0;
  const strict = () => (++reads === 1 ? majority() : minority()).strict();
  const cluster = new Cluster(t, [minority(), { ms: 2, strict }]);
  const { outcome } = await cluster.update();
  assert.deepEqual([outcome.inexact, cluster.puts], ['partial', ['plain']]);
});

test('the probe of an aborted call ends within 2.5 s, and no other follows', async (t) => {
  const cluster = new Cluster(t, [minority(), silent()]);
  await cluster.update({ limitMs: 250 });
  assert.equal(cluster.running, 1);
  await cluster.clock.advance(2260);
  assert.equal(cluster.running, 0);
  await cluster.clock.advance(60000);
  assert.equal(cluster.probes, 2);
});

test('a check waits in full again after 10 s without a probe', async (t) => {
  const cluster = new Cluster(t, [minority(), silent()]);
  await cluster.update();
  await cluster.clock.advance(10000);
  cluster.nodes[1] = majority(2000);
  await cluster.update();
  assert.deepEqual(cluster.puts, ['plain', 'conditional']);
});

test('a check waits in full again once a silent endpoint has answered a probe', async (t) => {
  const cluster = new Cluster(t, [minority(), silent()]);
  await cluster.update();
  await cluster.clock.advance(1000);
  cluster.nodes[1] = { ...minority(), ms: 1000 };
  await cluster.update();
  await cluster.clock.advance(1000);
  cluster.nodes[1] = majority(1000);
  await cluster.update();
  assert.deepEqual(cluster.puts, ['plain', 'plain', 'conditional']);
});

test('the response to a check outweighs an unanswered probe', async (t) => {
  const cluster = new Cluster(t, [minority(), silent()]);
  await cluster.update({ limitMs: 250 });
  cluster.nodes[1] = minority();
  await cluster.update();
  await cluster.clock.advance(3000); // the first call's probe times out
  cluster.nodes[1] = majority(1000);
  await cluster.update();
  assert.deepEqual(cluster.puts, ['plain', 'conditional']);
});

test('a node whose value arrives slowly does not count as missing', async (t) => {
  const strict = ({ signal }) => {
    const start = (body) =>
      sleep(3000, signal).then(
        () => body.close(),
        (error) => body.error(error),
      );
    return new Response(new ReadableStream({ start }), { headers: HEADERS });
  };
  const cluster = new Cluster(t, [minority(), { ms: 2, strict }]);
  await cluster.update();
  assert.deepEqual(cluster.puts, ['conditional']);
});

for (const [workMs, returns, checks, put] of [
  [900, false, 1, 'plain'],
  [1100, false, 2, 'plain'],
  [1100, true, 3, 'conditional'],
]) {
  test(`a function of ${workMs} ms leads to ${checks} checks and a ${put} put`, async (t) => {
    const cluster = new Cluster(t, [minority(), minority()]);
    const change = async () => {
      await sleep(workMs);
      if (returns) cluster.nodes[1] = majority();
      return '1';
    };
    await cluster.update({ change });
    assert.deepEqual([cluster.checks.length, cluster.puts], [2 * checks, [put]]);
  });
}

test('a failure of the token function does not count as a missing majority', async (t) => {
  let [failures, hasRefused] = [0, false];
  const token = () => (hasRefused && failures++ === 0 ? Promise.reject(new Error('no login')) : 'token');
  const strict = () => {
    if (hasRefused) return majority().strict();
    hasRefused = true;
    return refusal('unauthorized', 401);
  };
  const cluster = new Cluster(t, [minority(), { ms: 5, strict }], { token });
  await cluster.update();
  assert.deepEqual([failures > 0, cluster.puts], [true, ['conditional']]);
});

for (const [name, limitMs] of [
  ['first', 1000],
  ['second', 4100],
]) {
  test(`an abort in the ${name} check stores nothing, and keeps its reason`, async (t) => {
    const notices = [];
    const cluster = new Cluster(t, [minority(), silent()], { onNotice: ({ kind }) => notices.push(kind) });
    const { outcome, reason } = await cluster.update({ limitMs, change: () => sleep(1500).then(() => '1') });
    assert.equal(outcome, reason);
    assert.deepEqual([reason.message, cluster.puts, notices], ['too late', [], []]);
  });
}

for (const options of [{ sloppy: false }, { idempotencyKey: 'job' }]) {
  test(`an update with ${Object.keys(options)} fails without a majority, and says what to do`, async (t) => {
    const cluster = new Cluster(t, [minority(), minority()]);
    const { outcome } = await cluster.update(options);
    const detail = 'refused; the update has stored nothing; call it again later';
    const fields = { code: 'quorum_unmet', detail, status: 503, maybeStored: false, requestId: 'r1', retryAfterMs: 0 };
    assert.deepEqual({ ...outcome }, { name: 'DynamoError', ...fields });
    assert.deepEqual([outcome.constructor, outcome.message], [DynamoError, `quorum_unmet: ${detail}`]);
    assert.deepEqual([cluster.checks, cluster.puts], [[], []]);
  });
}

test("the function's own error stays as it is", async (t) => {
  const cluster = new Cluster(t, [majority()]);
  const own = new DynamoError('overloaded', 'from another call', 503);
  const { outcome } = await cluster.update({ change: () => Promise.reject(own) });
  assert.equal(outcome, own);
  assert.equal(own.message, 'overloaded: from another call');
});

test('a burst of checks keeps the limit of connections', async (t) => {
  const slowRefusal = () => sleep(2000).then(() => refusal('quorum_unmet'));
  const cluster = new Cluster(t, [minority(), { ms: 2, strict: slowRefusal }], { maxConnections: 8 });
  const calls = Promise.all(Array.from({ length: 40 }, (_, i) => cluster.client.update('ks', `k${i}`, () => '1')));
  await cluster.clock.advance(1000);
  assert.equal(cluster.checks.length, 8 * 2);
  await Promise.all([calls, cluster.clock.advance(30000)]);
  assert.deepEqual(cluster.puts, Array(40).fill('plain'));
});
