// Decides how many requests a client has in progress. client/concurrency.go explains the model.
import { MIN_OVERDUE_MS, OVERDUE_FACTOR } from './health.js';

const LIMIT_STEP = 0.5;
const COLD_STALL_MS = 1000;

class AverageLatency {
  ms = 0;
  samples = 0;

  add(tookMs: number, maxSamples: number): void {
    this.samples = Math.min(this.samples + 1, maxSamples);
    this.ms += (tookMs - this.ms) / this.samples;
  }
}

export class Concurrency {
  limit: number;
  readonly #recent = new AverageLatency();
  /** The latency of the requests that have started within the lowest limit. */
  readonly #unloaded = new AverageLatency();

  constructor(
    readonly lowest: number,
    readonly highest: number,
    readonly maxLatencyMs: number,
  ) {
    this.limit = lowest;
  }

  /** The time without any response after which the requests in progress count as stuck. */
  get stallMs(): number {
    if (this.#recent.samples === 0) return COLD_STALL_MS;
    return Math.max(OVERDUE_FACTOR * this.#recent.ms, MIN_OVERDUE_MS);
  }

  /** Records a response. `load` is the number of requests that were in progress after this one had started. */
  served(load: number, tookMs: number): void {
    this.#recent.add(tookMs, this.limit);
    if (load <= this.lowest) this.#unloaded.add(tookMs, this.lowest);
    else if (this.#recent.ms < this.#unloaded.ms) this.#unloaded.add(this.#recent.ms, this.lowest);
    const isCongested = this.#recent.ms > Math.min(2 * this.#unloaded.ms, this.maxLatencyMs);
    if (isCongested) this.lower();
    else if (this.limit < 2 * load) this.raise(LIMIT_STEP);
  }

  lower(): void {
    this.limit = Math.max(this.limit - LIMIT_STEP, this.lowest);
  }

  raise(requests: number): void {
    this.limit = Math.min(this.limit + requests, this.highest);
  }
}
