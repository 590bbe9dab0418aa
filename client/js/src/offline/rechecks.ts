/** The timer rings at most this often, because it then looks at each document that waits. */
const TICK_MS = 1000;
/** A timer stands still while the device sleeps, and does not follow a correction of its clock. */
const MAX_TIMER_MS = 60000;

/** Documents that must be read again although no event asks for it. While a reason holds, the pauses double. */
export class Rechecks<R> {
  readonly #entries = new Map<string, { reason: R; at: number; pauseMs: number }>();
  readonly #onDue: (due: [id: string, reason: R][]) => void;
  readonly #closed: AbortSignal;
  #timer?: ReturnType<typeof setTimeout>;
  #ringsAt = Infinity;

  constructor(closed: AbortSignal, onDue: (due: [id: string, reason: R][]) => void) {
    this.#closed = closed;
    this.#onDue = onDue;
    closed.addEventListener('abort', () => clearTimeout(this.#timer));
  }

  get size(): number {
    return this.#entries.size;
  }

  *[Symbol.iterator](): Generator<[id: string, reason: R]> {
    for (const [id, { reason }] of this.#entries) yield [id, reason];
  }

  /** Makes a document due at a time, unless it already waits for this reason. */
  set(id: string, reason: R, at: number): void {
    if (this.#entries.get(id)?.reason === reason) return;
    this.#entries.set(id, { reason, at, pauseMs: TICK_MS });
    this.#ringBy(at);
  }

  delete(id: string): void {
    this.#entries.delete(id);
  }

  /** Reports the documents that are due now. */
  ring(): void {
    clearTimeout(this.#timer);
    this.#ringsAt = Infinity;
    const now = Date.now();
    const due: [string, R][] = [];
    let next = Infinity;
    for (const [id, entry] of this.#entries) {
      if (entry.at <= now) {
        due.push([id, entry.reason]);
        entry.at = now + entry.pauseMs;
        entry.pauseMs *= 2;
      }
      next = Math.min(next, entry.at);
    }
    this.#ringBy(next);
    if (due.length > 0) this.#onDue(due);
  }

  #ringBy(at: number): void {
    if (at === Infinity || this.#closed.aborted) return;
    const now = Date.now();
    const tick = Math.ceil(Math.min(Math.max(at, now + 1), now + MAX_TIMER_MS) / TICK_MS) * TICK_MS;
    if (tick >= this.#ringsAt) return;
    clearTimeout(this.#timer);
    this.#ringsAt = tick;
    this.#timer = setTimeout(() => this.ring(), tick - now);
  }
}
