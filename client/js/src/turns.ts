// When an update that has lost its turn starts again. client/turns.go explains the rules.
import { sleep } from './sleep.js';

/** An update makes its last attempt after this many lost turns, or when it has competed for this time. */
const MAX_LOST_TURNS = 64;
const MAX_CONTEST_MS = 20000;
/** A pause lasts at most as long as this many attempts, and at most this time. */
const MAX_PAUSE_ATTEMPTS = 8;
const MAX_PAUSE_MS = 1000;

interface TurnQueue {
  /** The updates in the order of their first loss. Only the first of them competes. */
  members: Set<Contest>;
  /** When a member has last succeeded, or the queue was made. */
  wonAt: number;
}

/** Has a queue for each key in which an update of a client has lost its turn. */
export type Turns = Map<string, TurnQueue>;

/** The part of one update in the competition for its key. */
export class Contest {
  readonly #turns: Turns;
  readonly #key: () => string;
  #losses = 0;
  #queue?: TurnQueue;
  /** When the wait in the queue has ended. */
  #began = Infinity;
  #wake?: () => void;

  /** `key` returns the name of the queue. Most updates never need it. */
  constructor(turns: Turns, key: () => string) {
    this.#turns = turns;
    this.#key = key;
  }

  /** True if the next attempt is the last. */
  get isOver(): boolean {
    return this.#losses >= MAX_LOST_TURNS || performance.now() - this.#began >= MAX_CONTEST_MS;
  }

  /** Waits until the update should start again. `tookMs` is the duration of the lost attempt. */
  async lost(tookMs: number, signal?: AbortSignal): Promise<void> {
    this.#losses++;
    if (this.#queue) {
      const limitMs = Math.min(tookMs * Math.min(this.#losses, MAX_PAUSE_ATTEMPTS), MAX_PAUSE_MS);
      return sleep(Math.random() * limitMs, signal);
    }
    const key = this.#key();
    const queue = this.#turns.get(key) ?? { members: new Set(), wonAt: performance.now() };
    this.#turns.set(key, queue);
    this.#queue = queue;
    queue.members.add(this);
    await this.#awaitFront(queue, signal);
    this.#began = performance.now();
  }

  /**
   * Waits for as long as the queue moves. In an outage, its members must not fail one after the other, and the
   * function of the first may itself be waiting for a later one.
   */
  async #awaitFront(queue: TurnQueue, signal?: AbortSignal): Promise<void> {
    while (frontOf(queue) !== this) {
      signal?.throwIfAborted();
      const patienceMs = queue.wonAt + MAX_CONTEST_MS - performance.now();
      if (patienceMs <= 0) return;
      await new Promise<void>((resolve) => {
        const wake = () => {
          clearTimeout(timer);
          signal?.removeEventListener('abort', wake);
          resolve();
        };
        const timer = setTimeout(wake, patienceMs);
        signal?.addEventListener('abort', wake);
        this.#wake = wake;
      });
    }
  }

  /** Records the update's success. */
  won(): void {
    if (this.#queue) this.#queue.wonAt = performance.now();
  }

  /** Must be called when the update ends. */
  leave(): void {
    if (!this.#queue) return;
    this.#queue.members.delete(this);
    const next = frontOf(this.#queue);
    if (next) next.#wake?.();
    else this.#turns.delete(this.#key());
  }
}

function frontOf({ members }: TurnQueue): Contest | undefined {
  return members.values().next().value;
}
