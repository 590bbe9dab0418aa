import { setImmediate } from 'node:timers/promises';

/** Replaces the timers and clocks until the test ends. Time passes only in `advance`. */
export class VirtualClock {
  now = 1e12;
  #timers = new Set();

  constructor(t) {
    const start = (run, ms = 0, interval) => {
      const timer = { run, at: this.now + ms, interval, unref: () => timer };
      this.#timers.add(timer);
      return timer;
    };
    const stop = (timer) => this.#timers.delete(timer);
    replace(t, globalThis, 'setTimeout', (run, ms) => start(run, ms));
    replace(t, globalThis, 'setInterval', (run, ms) => start(run, ms, ms));
    replace(t, globalThis, 'clearTimeout', stop);
    replace(t, globalThis, 'clearInterval', stop);
    replace(t, Date, 'now', () => this.now);
    replace(t, performance, 'now', () => this.now);
  }

  /** Lets time pass while the timers stand still, as on a device that sleeps. */
  sleep(ms) {
    this.now += ms;
    for (const timer of this.#timers) timer.at += ms;
  }

  /** Runs the timers of the next `ms` in order, each with all the promises that it settles. */
  async advance(ms) {
    const end = this.now + ms;
    for (;;) {
      await setImmediate();
      const [next] = [...this.#timers].sort((a, b) => a.at - b.at);
      if (!next || next.at > end) break;
      this.now = next.at;
      if (next.interval) next.at += next.interval;
      else this.#timers.delete(next);
      next.run();
    }
    this.now = end;
  }
}

/** Sets a property until the test ends. The mocks of node:test would record each of the many calls. */
export function replace(t, object, name, value) {
  const original = object[name];
  object[name] = value;
  t.after(() => {
    object[name] = original;
  });
}
