// The model of an endpoint's health. client/internal/route/health.go explains it.
// client/testdata/health.txt tests it.

export const OVERDUE_FACTOR = 4;
export const MIN_OVERDUE_MS = 25;
const COPY_FACTOR = 8;
const MIN_COPY_DELAY_MS = 100;
const ASSUMED_LATENCY_MS = 25;
const COLD_SAMPLES = 3;
const AVERAGED_SAMPLES = 8;
export const PROBE_TIMEOUT_MS = 3000;
const MIN_PROBE_PAUSE_MS = 500;
const MAX_PROBE_PAUSE_MS = 16000;
/** The probe of an endpoint that the client has left can outlast its call, so the time for it is short. */
const MIN_PROMPT_LIMIT_MS = 50;
const MAX_PROMPT_LIMIT_MS = 250;

/** Groups requests of similar latency. The duration of an untimed one says nothing about its node. */
export type RequestKind = 'untimed' | 'read' | 'write' | 'queued' | 'bulk';

/** The order of endpoints, the best first. */
export const STATES = ['healthy', 'overdue', 'unavailable', 'unreachable'] as const;
export type State = (typeof STATES)[number];

/** What a client knows about one endpoint. All times are in milliseconds. */
export class Health {
  readonly #latency = new Map<RequestKind, number>();
  readonly #samples = new Map<RequestKind, number>();
  /** The time from which the endpoint is not healthy. */
  #due = Infinity;
  #failure: State = 'healthy';
  /** When the latest probe has ended, or will time out. */
  #probeEnd = -Infinity;
  #probePause = MIN_PROBE_PAUSE_MS;

  #usualLatency(kind: RequestKind): number {
    return this.#latency.get(kind) ?? Math.max(ASSUMED_LATENCY_MS, ...this.#latency.values());
  }

  #overdueAfter(kind: RequestKind): number {
    return Math.max(OVERDUE_FACTOR * this.#usualLatency(kind), MIN_OVERDUE_MS);
  }

  /** Returns how long a request waits for this endpoint alone. */
  copyDelay(kind: RequestKind): number {
    return Math.max(COPY_FACTOR * this.#usualLatency(kind), MIN_COPY_DELAY_MS);
  }

  /** Returns the time in which a recovered node answers a probe on a new connection. */
  promptLimit(): number {
    const fastest = this.#latency.size > 0 ? Math.min(...this.#latency.values()) : ASSUMED_LATENCY_MS;
    return Math.min(Math.max(OVERDUE_FACTOR * fastest, MIN_PROMPT_LIMIT_MS), MAX_PROMPT_LIMIT_MS);
  }

  state(now: number): State {
    return this.#failure === 'healthy' && now >= this.#due ? 'overdue' : this.#failure;
  }

  sent(now: number, kind: RequestKind): void {
    if (kind !== 'untimed') this.#due = Math.min(this.#due, now + this.#overdueAfter(kind));
  }

  /** Records a response that shows a working node. */
  served(kind: RequestKind, took: number): void {
    this.#due = Infinity;
    this.#failure = 'healthy';
    this.#probePause = MIN_PROBE_PAUSE_MS;
    if (kind === 'untimed') return;
    const latency = this.#latency.get(kind) ?? took;
    const samples = this.#samples.get(kind) ?? 0;
    const average = latency + (Math.min(took, this.#overdueAfter(kind)) - latency) / AVERAGED_SAMPLES;
    this.#latency.set(kind, samples < COLD_SAMPLES ? Math.min(latency, took) : average);
    this.#samples.set(kind, samples + 1);
  }

  failed(now: number, state: State): void {
    this.#due = now; // restarts the pause before a probe
    this.#failure = state;
  }

  /** Reports whether a probe is due. If so, the caller must send one. */
  startProbe(now: number): boolean {
    if (now < Math.max(this.#due, this.#probeEnd) + this.#probePause) return false;
    this.#probeEnd = now + PROBE_TIMEOUT_MS;
    return true;
  }

  /** Records the state that a probe has found. */
  probed(now: number, state: State): void {
    this.#probeEnd = now;
    if (now < this.#due) return; // it has served a request meanwhile, which says more
    this.#failure = state;
    if (state !== 'healthy') return;
    this.#due = Infinity;
    this.#probePause = Math.min(2 * this.#probePause, MAX_PROBE_PAUSE_MS);
  }
}
