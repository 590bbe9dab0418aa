// Runs the cases of overdue_test.go, one on each line of the input, with the TypeScript client.
import { text } from 'node:stream/consumers';
import { Client } from '../../../client/js/dist/index.js';
import { sleep } from '../../../client/js/dist/sleep.js';
import { VirtualClock } from '../../../client/js/test/simulation/clock.js';

const [CALLS, INTERVAL_MS, FAULTY_WRITE, LATE_AFTER_MS, FOREVER_MS] = [40, 100, 8, 700, 200000];
const COMMON = { 'x-dynamo-node': 'n1', 'x-dynamo-context': 'AQ', 'x-dynamo-needs-condition': 'true' };

function refusal(status, code) {
  const problem = JSON.stringify({ code, detail: '', maybe_stored: code === 'timeout' });
  return new Response(problem, { status, headers: { ...COMMON, 'content-type': 'application/problem+json' } });
}

class FaultyNodes {
  version = 0;
  writes = 0;
  receipts = new Set();
  faulty = {};

  constructor(load) {
    this.load = load;
    this.value = ' '.repeat(load.Bytes);
  }

  isHit({ host, isWrite, key, condition }) {
    const { Fault, FaultMs, HitsAll } = this.load;
    const isFirst = isWrite && ++this.writes === FAULTY_WRITE;
    if (isFirst) this.faulty = { host, key, end: Date.now() + FaultMs };
    if (Fault === 'node') return host === this.faulty.host;
    if (Fault === 'disk') return host === this.faulty.host && Boolean(isWrite || condition);
    if (Fault === 'connection' || Fault === 'response') return isFirst;
    return condition && Date.now() < this.faulty.end && (HitsAll || key === this.faulty.key);
  }

  fetch = (url, { method, headers, body, signal }) => {
    const [key, condition] = ['idempotency-key', 'if-match'].map((name) => new Headers(headers).get(name));
    const request = { host: new URL(url).host, isWrite: method === 'PUT', key, condition, body };
    const hit = (condition && this.load.Script?.shift()) || (this.isHit(request) && this.load);
    const fault = hit ? hit.Fault : '';
    const ms = this.load.RoundTripMs * (1 + request.isWrite + Boolean(condition)) + (fault ? hit.DelayMs : 0);
    const respond = () => (fault.includes('=') ? refusal(...fault.split('=')) : this.apply(request));
    // An abort does not stop the node.
    if (!['node', 'disk', 'connection'].includes(fault))
      setTimeout(() => Object.assign(request, { response: respond() }), ms);
    const isSilent = ['node', 'disk', 'connection', 'response'].includes(fault);
    return sleep(isSilent ? FOREVER_MS : ms, signal).then(() => request.response);
  };

  apply({ isWrite, key, condition, body }) {
    const isReplay = this.receipts.has(key);
    if (!isReplay && condition && condition !== `"${this.version}"`) return refusal(412, 'precondition_failed');
    if (!isReplay && isWrite) {
      this.value = Buffer.from(body).toString();
      this.receipts.add(key);
      this.version++;
    }
    const headers = { ...COMMON, etag: `"${this.version}"`, 'idempotent-replayed': isReplay };
    return new Response(this.value, { headers });
  }
}

async function run(clock, load) {
  const nodes = new FaultyNodes(load);
  globalThis.fetch = nodes.fetch;
  const client = new Client({ endpoints: (load.IsOneAddress ? [1] : [1, 2, 3]).map((n) => `http://127.0.0.1:${n}`) });
  const call = async (_, i) => {
    await sleep(i * INTERVAL_MS);
    const [started, controller] = [clock.now, new AbortController()];
    if (load.LimitMs) setTimeout(() => controller.abort(), load.LimitMs);
    const idempotencyKey = i % load.KeyedEvery === 0 ? `job-${i}` : undefined;
    const options = { signal: controller.signal, returnValue: load.ReturnsValue, idempotencyKey };
    const result = await client.update('ks', 'k', (current) => `${current.text()} ${i}`, options).catch(() => {});
    return { i, result, ms: clock.now - started };
  };
  const [calls] = await Promise.all([Promise.all(Array.from({ length: CALLS }, call)), clock.advance(FOREVER_MS)]);
  const stored = (nodes.value.match(/\d+/g) ?? []).map(Number);
  const count = (test) => calls.filter(test).length;
  return {
    failed: count(({ result }) => !result),
    marked: count(({ result }) => result?.inexact),
    late: count(({ ms }) => ms > LATE_AFTER_MS),
    lost: count(({ i, result }) => result && !stored.includes(i)),
    twice: stored.length - new Set(stored).size,
  };
}

const lines = (await text(process.stdin)).split('\n');
const clock = new VirtualClock({ after() {} });
const outcomes = [];
for (const line of lines) outcomes.push(await run(clock, JSON.parse(line)));
console.log(JSON.stringify(outcomes));
