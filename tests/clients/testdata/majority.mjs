// Runs the cases of majority_test.go, one on each line of the input, with the TypeScript client.
import { text } from 'node:stream/consumers';
import { Client } from '../../../client/js/dist/index.js';
import { sleep } from '../../../client/js/dist/sleep.js';
import { VirtualClock } from '../../../client/js/test/simulation/clock.js';

const FOREVER_MS = 200000;
const DELAYS_MS = { silent: FOREVER_MS, slow: 2000 };
const SERVED = { 'x-dynamo-node': 'n1', 'x-dynamo-context': 'AQ', 'x-dynamo-needs-condition': 'true', etag: '"1"' };

function respond(answer, isRead, isStrict) {
  if (!answer.includes('=') || !isRead || !isStrict) {
    return new Response('0', { headers: isRead && !isStrict ? { ...SERVED, 'x-dynamo-inexact': 'partial' } : SERVED });
  }
  const [status, code] = answer.split('=');
  if (!code) return new Response('', { status });
  const headers = { 'x-dynamo-node': 'n1', 'content-type': 'application/problem+json' };
  return new Response(JSON.stringify({ code, detail: '' }), { status, headers });
}

async function run(clock, { Answers, ChangeAtMs, Later, Calls, WorkMs, LimitMs, IsStrict, IsKeyed }) {
  const began = clock.now;
  let put, outcome;
  globalThis.fetch = async (target, { method = 'GET', headers, signal }) => {
    const url = new URL(target);
    const hasChanged = Number(url.port) === Answers.length && ChangeAtMs && clock.now - began >= ChangeAtMs;
    const answer = hasChanged ? Later : Answers[url.port - 1];
    await sleep((DELAYS_MS[answer] ?? 0) + 1, signal);
    signal?.throwIfAborted();
    if (method === 'PUT') put = new Headers(headers).has('if-match') ? 'conditional' : 'plain';
    return respond(answer, method === 'GET', url.searchParams.get('sloppy') === 'false');
  };
  const client = new Client({ endpoints: Answers.map((_, i) => `http://127.0.0.1:${i + 1}`) });
  const makeCalls = async () => {
    for (let i = 0; i < Calls; i++) {
      const controller = new AbortController();
      if (LimitMs) setTimeout(() => controller.abort(), LimitMs);
      put = '';
      const options = {
        signal: controller.signal,
        sloppy: IsStrict ? false : undefined,
        idempotencyKey: IsKeyed ? 'job' : undefined,
      };
      const result = await client.update('ks', 'k', () => sleep(WorkMs).then(() => '1'), options).catch(() => {});
      outcome = { mark: result?.inexact, hasFailed: !result };
      await sleep(1000);
    }
  };
  await Promise.all([makeCalls(), clock.advance(FOREVER_MS)]);
  return { ...outcome, put };
}

const lines = (await text(process.stdin)).split('\n');
const clock = new VirtualClock({ after() {} });
const outcomes = [];
for (const line of lines) outcomes.push(await run(clock, JSON.parse(line)));
console.log(JSON.stringify(outcomes));
