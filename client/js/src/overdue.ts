// The queue goes on beside a conditional put that gets no response. client/overdue.go explains the rules.
import { DynamoError } from './errors.js';
import { Abandoned } from './scope.js';
import type { Value, WriteResult } from './value.js';

/** A put is overdue after the margin, plus the time of this many reads or of this many puts, whichever is longer. */
const OVERDUE_READS = 16;
const OVERDUE_PUTS = 3;
const OVERDUE_MARGIN_MS = 200;

/** Knows how long the puts of a client's updates take. */
export class PutTimer {
  #putMs = 0;

  overdueAfterMs(readMs: number): number {
    return OVERDUE_MARGIN_MS + Math.max(OVERDUE_READS * readMs, OVERDUE_PUTS * this.#putMs);
  }

  /** The limit keeps one long stall from hiding the next. */
  record(tookMs: number, readMs: number): void {
    this.#putMs = Math.min(tookMs, this.overdueAfterMs(readMs));
  }
}

/** Reports whether a second conditional put is safe, and the key's vote works. It never rejects. */
export type Probe = (signal: AbortSignal) => Promise<boolean>;

interface Passable<Turn extends Passable<Turn>> {
  readonly overlap: Overlap<Turn>;
  readonly isDone: boolean;
  ended(signal?: AbortSignal): Promise<boolean>;
}

/** What the put of a turn knows about those that run beside it. */
export class Overlap<Turn extends Passable<Turn>> {
  /** Is Infinity if the queue waits for the put however long it takes. */
  overdueAt = Infinity;
  /** True if a later put has won. */
  isOutdated = false;
  /** True if the earlier put has won with the same condition, so that this one cannot. */
  isDefeated = false;
  #controller?: AbortController;
  #isPlain = false;
  #hasWon = false;
  /** Counts the later puts that may be stored, and says whether this one counts for `earlier`. */
  #passers = 0;
  #isPasser = false;
  /** The latest of the puts that have the same condition and have passed this one. */
  #rival?: Overlap<Turn>;
  #hasUsedCondition = false;
  #isStuck?: Promise<boolean>;

  /** `earlier` is the overdue turn beside which this one has read `base`. */
  constructor(
    readonly overdueAfterMs: number,
    readonly base: Pick<Value, 'found' | 'etag'>,
    public earlier?: Turn,
  ) {}

  /** Decides about the overdue put of `own`. It has one probe for all waiting calls, which ends with it. */
  async mayBePassed(own: Turn, probe: Probe, signal?: AbortSignal): Promise<boolean> {
    if (this.#isPlain || this.earlier?.isDone === false) return false;
    if (!this.#isStuck) {
      const controller = new AbortController();
      own.ended().then(() => controller.abort(new Abandoned('the overdue write has ended')));
      this.#isStuck = probe(controller.signal);
    }
    return (await Promise.race([own.ended(signal).then(() => false), this.#isStuck])) && !this.#isPlain;
  }

  /** Reports whether the put may be sent, and if so records that. */
  begin(): boolean {
    this.overdueAt = performance.now() + this.overdueAfterMs;
    const earlier = this.earlier?.overlap;
    if (!earlier) return true;
    // The condition of a missing key holds again after a delete.
    const isRival = this.base.found && this.base.etag === earlier.base.etag;
    if (earlier.#isPlain || (isRival && earlier.#hasUsedCondition)) return false;
    if (isRival) earlier.#rival = this;
    earlier.#passers++;
    this.#isPasser = true;
    return true;
  }

  /** Returns the signal for the put. Unlike that of a Scope, it keeps the reason of `parent`, which callers get. */
  untilDefeat(parent?: AbortSignal): { signal?: AbortSignal; release(): void } {
    if (!this.earlier || parent?.aborted) return { signal: parent, release() {} };
    const controller = new AbortController();
    this.#controller = controller;
    const onAbort = () => controller.abort(parent?.reason);
    parent?.addEventListener('abort', onAbort);
    return { signal: controller.signal, release: () => parent?.removeEventListener('abort', onAbort) };
  }

  /** Reports whether the plain form may follow, and if so records that. It may wait for the earlier put. */
  async mayDropCondition(isUndecided: boolean, signal?: AbortSignal): Promise<boolean> {
    if (this.#isPlain) return true;
    if (!isUndecided) this.#withdraw();
    const { earlier } = this;
    if (earlier && (!(await earlier.ended(signal)) || earlier.overlap.#hasWon)) return false;
    this.#isPlain = this.#passers === 0;
    return this.#isPlain;
  }

  /** `isEarlierCall` is true if an earlier call may have stored the value, which says nothing about the earlier put. */
  won({ inexact }: WriteResult, isEarlierCall: boolean): void {
    this.#hasWon = true;
    this.#hasUsedCondition = !this.#isPlain && !isEarlierCall && inexact !== 'condition';
    if (this.#hasUsedCondition && this.#rival) {
      this.#rival.isDefeated = true;
      this.#rival.#controller?.abort(new Abandoned('an earlier write has won'));
    }
    if (!this.earlier || isEarlierCall) return;
    this.earlier.overlap.isOutdated = true;
    this.earlier = undefined;
  }

  failed(error: unknown): void {
    if (!(error instanceof DynamoError && error.maybeStored)) this.#withdraw();
  }

  #withdraw(): void {
    if (this.#isPasser && this.earlier) this.earlier.overlap.#passers--;
    this.#isPasser = false;
  }
}
