import { Client } from 'dynamo-client';
import { sleep } from '../../dist/sleep.js';
import { replace, VirtualClock } from './clock.js';

export const increment = (current) => `${current.json() + 1}`;

/** A node on virtual time with one counter under lww, which is also its ETag. */
export class CounterNode {
  count = 0;
  /** The idempotency key of the latest put. */
  #receipt;
  /** Returns the status and the code with which a request fails, if any. */
  refuse = () => undefined;

  constructor(t, latencyMs, options = {}) {
    this.clock = new VirtualClock(t);
    replace(t, globalThis, 'fetch', (url, init) => sleep(latencyMs, init.signal).then(() => this.#respond(url, init)));
    this.client = new Client({ endpoints: ['http://127.0.0.1:1'], ...options });
  }

  #respond(url, { method, headers, body }) {
    const condition = new Headers(headers).get('if-match');
    const value = method === 'PUT' ? Number(Buffer.from(body)) : undefined;
    let refusal = this.refuse({
      condition,
      value,
      r: new URL(url).searchParams.get('r'),
      headers: new Headers(headers),
    });
    const receipt = new Headers(headers).get('idempotency-key');
    const isNewPut = method === 'PUT' && receipt !== this.#receipt;
    if (isNewPut && !condition) refusal = [400, 'put_without_condition'];
    if (isNewPut && condition !== `"${this.count}"`) refusal ??= [412, 'precondition_failed'];
    const common = { 'x-dynamo-node': 'n1', 'x-dynamo-context': 'AQ', 'x-dynamo-needs-condition': 'true' };
    if (refusal) {
      const [status, code] = refusal;
      const problem = JSON.stringify({ code, detail: '', maybe_stored: code === 'timeout' });
      return new Response(problem, { status, headers: { ...common, 'content-type': 'application/problem+json' } });
    }
    if (isNewPut) [this.count, this.#receipt] = [value, receipt];
    return new Response(`${this.count}`, { headers: { ...common, etag: `"${this.count}"` } });
  }

  update(change = increment, options = {}) {
    return this.client.update('ks', 'k', change, options);
  }

  /** Starts calls at once, and returns their results or errors. They must end within `limitMs`. */
  async burst(calls, limitMs, call = () => this.update()) {
    const all = Promise.all(Array.from({ length: calls }, (_, i) => call(i).catch((error) => error)));
    await this.clock.advance(limitMs);
    return Promise.race([all, Promise.reject(new Error(`the calls took more than ${limitMs} ms`))]);
  }
}
