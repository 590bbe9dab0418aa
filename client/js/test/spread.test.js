// Many clients and failing nodes, on virtual time. client/python/tests/test_spread.py has the same cases.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client } from 'dynamo-client';
import { sleep } from '../dist/sleep.js';
import { replace, VirtualClock } from './simulation/clock.js';

/** Each client reads once in `stepMs`. `faults` has a function for each failed node, which runs before it answers. */
class Simulation {
  faults = new Map();
  /** The requests that have not ended. */
  open = 0;
  /** The calls that have taken at least the delay of an early copy. */
  late = 0;
  stepMs = 2000;
  #served = [];

  constructor(t, nodes, clients) {
    this.clock = new VirtualClock(t);
    let seed = 1;
    replace(t, Math, 'random', () => {
      seed = (seed * 48271) % (2 ** 31 - 1);
      return seed / (2 ** 31 - 1);
    });
    replace(t, globalThis, 'fetch', async (url, { signal }) => {
      const node = Number(/^http:\/\/n(\d+)/.exec(url)[1]);
      this.open++;
      try {
        const status = await this.faults.get(node)?.(signal, url.includes('/readyz'), url);
        if (!status && !url.includes('/readyz')) this.#served[node]++;
        return { status: status ?? 200, headers, body: null, arrayBuffer: async () => new ArrayBuffer(0) };
      } finally {
        this.open--;
      }
    });
    const headers = new Headers({ 'x-dynamo-node': 'n' });
    this.nodes = [...Array(nodes).keys()];
    const endpoints = this.nodes.map((node) => `http://n${node}.test`);
    this.clients = Array.from({ length: clients }, () => new Client({ endpoints }));
  }

  async #read(client) {
    const started = this.clock.now;
    await client.get('ks', 'k');
    if (this.clock.now - started >= 100) this.late++;
  }

  async run(ms) {
    for (let passed = 0; passed < ms; passed += this.stepMs) {
      await Promise.all([...this.clients.map((client) => this.#read(client)), this.clock.advance(this.stepMs)]);
    }
  }

  /** Returns the number of clients of each node. */
  async count() {
    this.#served = this.nodes.map(() => 0);
    await this.run(this.stepMs);
    return [...this.#served];
  }

  async fail(nodes, fault, ms) {
    for (const node of nodes) this.faults.set(node, fault);
    await this.run(ms);
    this.faults.clear();
  }
}

const FAULTS = {
  refuses: () => Promise.reject(new TypeError('fetch failed', { cause: { code: 'ECONNREFUSED' } })),
  'is not ready': () => 503,
  'is off': (signal) => sleep(60000, signal),
  'is cut off': (signal, isProbe, url) => (isProbe ? (url.includes('majority') ? 503 : 200) : sleep(60000, signal)),
};

for (const [name, fault] of Object.entries(FAULTS)) {
  test(`all clients are back within two minutes after each node in turn ${name}`, async (t) => {
    const simulation = new Simulation(t, 3, 12);
    const before = await simulation.count();
    for (const node of simulation.nodes) await simulation.fail([node], fault, 14000);
    assert.notDeepEqual(await simulation.count(), before);
    await simulation.run(116000);
    assert.deepEqual(await simulation.count(), before);
  });
}

test('the clients of a failed zone spread over the other nodes', async (t) => {
  const simulation = new Simulation(t, 9, 180);
  for (const node of [0, 1, 2]) simulation.faults.set(node, FAULTS.refuses);
  const counts = await simulation.count();
  assert.ok(Math.max(...counts) < 1.5 * (180 / 6), `${counts}`);
});

test('clients also spread again while the first choice of some stays down', async (t) => {
  const simulation = new Simulation(t, 4, 12);
  simulation.faults.set(0, FAULTS.refuses);
  const before = await simulation.count();
  for (const node of [1, 2, 3]) await simulation.fail([0, node], FAULTS.refuses, 4000);
  simulation.faults.set(0, FAULTS.refuses);
  await simulation.run(60000);
  assert.deepEqual(await simulation.count(), before);
});

test('probes of a machine that stays off make no call late, and end soon', async (t) => {
  const simulation = new Simulation(t, 2, 8);
  const [clientsOfN0] = await simulation.count();
  simulation.faults.set(0, FAULTS['is off']);
  await simulation.run(20000);
  simulation.stepMs = 250;
  for (let i = 0; i < 100; i++) {
    await simulation.run(250);
    assert.equal(simulation.open, 0);
    await simulation.clock.advance(1000);
  }
  assert.equal(simulation.late, clientsOfN0);
});

test('calls with short timeouts succeed beside a machine that stays off', async (t) => {
  const simulation = new Simulation(t, 2, 8);
  simulation.faults.set(0, FAULTS['is off']);
  await simulation.run(20000);
  const updateInAHurry = (client) => {
    const timeout = new AbortController();
    setTimeout(() => timeout.abort(), 20);
    return client.update('ks', 'k', () => '1', { signal: timeout.signal });
  };
  for (let i = 0; i < 30; i++) {
    await Promise.all([...simulation.clients.map(updateInAHurry), simulation.clock.advance(1000)]);
  }
});

test('clients do not return to a proxy that answers probes by itself', async (t) => {
  const simulation = new Simulation(t, 2, 4);
  const [clientsOfN0] = await simulation.count();
  let failedCalls = 0;
  const proxy = (_, isProbe) => {
    if (!isProbe) failedCalls++;
    return isProbe ? 404 : 502;
  };
  await simulation.fail([0], proxy, 100000);
  assert.ok(clientsOfN0 > 0);
  assert.equal(failedCalls, clientsOfN0);
});

// A stall that looks like an outage, and is rarer than the probation is long, shows only after one return.
for (const [stallMs, periodMs, lateCalls] of [
  [300, 1700, 1],
  [1000, 31000, 1],
  [4000, 11000, 1],
  [4000, 101000, 2],
]) {
  test(`a node that stalls for ${stallMs} in ${periodMs} ms makes ${lateCalls} of a client's calls late`, async (t) => {
    const simulation = new Simulation(t, 2, 4);
    simulation.stepMs = 1000;
    const [clientsOfN0] = await simulation.count();
    const started = simulation.clock.now;
    simulation.faults.set(0, async (signal) => {
      const leftMs = stallMs - ((simulation.clock.now - started) % periodMs);
      if (leftMs > 0) await sleep(leftMs, signal);
    });
    await simulation.run(330000);
    assert.ok(clientsOfN0 > 0);
    assert.equal(simulation.late, lateCalls * clientsOfN0);
  });
}
