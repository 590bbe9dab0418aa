import type { State } from './health.js';
import { Scope } from './scope.js';
import { sleep } from './sleep.js';

/** How long calls rely on the probe of another. A serverless runtime may end that call without settling anything. */
const TAKEOVER_MS = 1000;
/** The pause after an aborted probe. Without it, calls that end in turn would each start one. */
const RESTART_MS = 25;
/** In Cloudflare Workers, one request must not settle the promise of another, so calls poll for the result. */
export const IS_WORKERD = globalThis.navigator?.userAgent === 'Cloudflare-Workers';
const POLL_MS = 10;

/** Lets concurrent calls use one probe. It belongs to the call that has started it, and is aborted with that. */
export class SharedProbe {
  #state: State = 'unreachable';
  #endedAt = -Infinity;
  #nextStart = -Infinity;
  /** The waits of the other calls, which the end of a probe cuts short. */
  readonly #waiting = new Set<() => void>();

  /** Returns the result of a probe that has ended at `since` or later, or "unreachable" after an abort. */
  async stateSince(since: number, signal: AbortSignal, probe: () => Promise<State>): Promise<State> {
    while (!signal.aborted) {
      if (this.#endedAt >= since) return this.#state;
      const waitMs = this.#nextStart - performance.now();
      if (waitMs <= 0) return this.#run(probe, signal);
      await this.#wait(waitMs, signal);
    }
    return 'unreachable';
  }

  async #run(probe: () => Promise<State>, signal: AbortSignal): Promise<State> {
    this.#nextStart = performance.now() + TAKEOVER_MS;
    const state = await probe();
    if (signal.aborted) {
      this.#nextStart = performance.now() + RESTART_MS;
    } else {
      this.#state = state;
      this.#endedAt = performance.now();
      this.#nextStart = -Infinity;
    }
    for (const wake of this.#waiting) wake();
    this.#waiting.clear();
    return state;
  }

  async #wait(ms: number, signal: AbortSignal): Promise<void> {
    if (IS_WORKERD) return sleep(POLL_MS);
    const scope = new Scope(signal);
    await new Promise<void>((wake) => {
      this.#waiting.add(wake);
      sleep(ms, scope.signal).then(wake, wake);
    });
    scope.close();
  }
}
