import type { UpdateOptions } from './options.js';

/** A call makes its last attempt after this many lost turns, or when it has competed for this time. */
const MAX_LOST_TURNS = 64;
export const MAX_CONTEST_MS = 20000;
/** A late call goes first, and shares a write even with calls that have other attributes. */
const LATE_AFTER_MS = MAX_CONTEST_MS / 2;

/** The part of one update in its queue. */
export class Place {
  readonly lateAt = performance.now() + LATE_AFTER_MS;
  readonly isKeyed: boolean;
  /** Is equal for calls that may share a put. */
  kind = '';
  /** True with an idempotency key, or if a shared put has failed, perhaps because of another value. */
  mustWriteAlone: boolean;
  /** True if the call has left the queue. */
  isAlone = false;
  /** True if its next attempt does not wait for the front. */
  wasOvertaken = false;
  /** How long the caller's functions have taken in the latest attempt. */
  changeMs = 0;
  wake?: () => void;
  #losses = 0;
  #firstLossAt = Infinity;

  constructor(readonly options: UpdateOptions) {
    this.isKeyed = this.mustWriteAlone = Boolean(options.idempotencyKey);
  }

  get isLate(): boolean {
    return performance.now() >= this.lateAt;
  }

  get hasUsedAllTurns(): boolean {
    return this.#losses >= MAX_LOST_TURNS || performance.now() - this.#firstLossAt >= MAX_CONTEST_MS;
  }

  lose(): void {
    this.#losses++;
    this.#firstLossAt = Math.min(this.#firstLossAt, performance.now());
  }
}
