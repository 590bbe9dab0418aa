// When an update that has lost its turn starts again. client/turns.go explains the rules.
import { IS_WORKERD } from './shared-probe.js';
import type { SharedTurn } from './shared-turn.js';
import { sleep } from './sleep.js';

/** An update makes its last attempt after this many lost turns, or when it has competed for this time. */
const MAX_LOST_TURNS = 64;
const MAX_CONTEST_MS = 20000;
/** A pause lasts at most as long as this many attempts, and at most this time. */
const MAX_PAUSE_ATTEMPTS = 8;
const MAX_PAUSE_MS = 1000;
/** A queue shares turns once it has existed for this time. Until then, each call gets the ETag of its own write. */
const SHARE_AFTER_MS = 1000;
/** A shared turn takes further changes for at most this time. */
const MAX_OPEN_MS = 500;
/** New updates join the queue while this many writes of their key are in progress. */
const MAX_RIVALS = 128;

interface TurnQueue {
  /** The updates in the order of their arrival. Only the first of them competes. */
  members: Set<Contest>;
  /** The updates that have left `members` for a shared turn. */
  sharing: Set<Contest>;
  /** The latest shared turn. */
  shared?: SharedTurn;
  madeAt: number;
  /** When the condition of a member has last held, or the queue was made. */
  wonAt: number;
  /** True if a member has used up its turns since then. */
  hasGivenUp?: boolean;
  /** True if a member has lost again since then. */
  isLosing?: boolean;
  /** The number of members whose function is running. */
  changing: number;
}

/** Has a queue for each key in which an update of a client has lost its turn. */
export class Turns {
  #byKey?: { queues: Map<string, TurnQueue>; rivals: Map<string, number> };

  /** Must be called when the update starts. `key` returns the name of the queue. Exact merges rarely need it. */
  newContest(key: () => string): Contest {
    // In Cloudflare Workers, one request must not settle the promise of another, and one that ends would never leave
    // its queue. So only calls that start in the same turn of the event loop share queues. They belong to one request.
    if (IS_WORKERD && !this.#byKey) {
      queueMicrotask(() => {
        this.#byKey = undefined;
      });
    }
    this.#byKey ??= { queues: new Map(), rivals: new Map() };
    return new Contest(this.#byKey.queues, this.#byKey.rivals, key);
  }
}

/** The part of one update in the competition for its key. */
export class Contest {
  readonly #queues: Map<string, TurnQueue>;
  /** Counts the conditional writes in progress, for each key that has any. */
  readonly #rivals: Map<string, number>;
  readonly #key: () => string;
  #losses = 0;
  #queue?: TurnQueue;
  /** When the wait in the queue has ended. */
  #began = Infinity;
  #wake?: () => void;

  constructor(queues: Map<string, TurnQueue>, rivals: Map<string, number>, key: () => string) {
    this.#queues = queues;
    this.#rivals = rivals;
    this.#key = key;
  }

  get hasLost(): boolean {
    return this.#losses > 0;
  }

  /** Reports whether the next attempt is the last. An update with an idempotency key uses all its turns. */
  isOver(isKeyed: boolean): boolean {
    return this.#hasUsedAllTurns || (Boolean(this.#queue?.hasGivenUp) && !isKeyed);
  }

  get #hasUsedAllTurns(): boolean {
    return this.#losses >= MAX_LOST_TURNS || performance.now() - this.#began >= MAX_CONTEST_MS;
  }

  /** Waits until the update should start again. `tookMs` is the duration of the lost attempt. */
  async lost(tookMs: number, signal?: AbortSignal): Promise<void> {
    this.#losses++;
    if (this.#queue) {
      this.#queue.isLosing = true;
      await this.#regainFront(this.#queue, signal);
      if (this.#turnInProgress) return; // the update that has opened it has paused for all
      const limitMs = Math.min(tookMs * Math.min(this.#losses, MAX_PAUSE_ATTEMPTS), MAX_PAUSE_MS);
      return sleep(Math.random() * limitMs, signal);
    }
    const key = this.#key();
    const now = performance.now();
    const queue = this.#queues.get(key) ?? {
      members: new Set(),
      sharing: new Set(),
      madeAt: now,
      wonAt: now,
      changing: 0,
    };
    this.#queues.set(key, queue);
    this.#queue = queue;
    queue.members.add(this);
    await this.#awaitFront(queue, signal);
    this.#began = performance.now();
  }

  /**
   * True if a new update should join the queue without a write. It must not while the function of a member is running,
   * which may be waiting for it.
   */
  get shouldYield(): boolean {
    if (this.#queue) return false;
    const key = this.#key();
    const queue = this.#queues.get(key);
    const isCrowded = (this.#rivals.get(key) ?? 0) >= MAX_RIVALS;
    return (isCrowded || Boolean(queue?.isLosing)) && !queue?.changing;
  }

  /** Runs a conditional write. */
  async competing<T>(write: () => Promise<T>): Promise<T> {
    const key = this.#key();
    const count = (change: number) => {
      const rivals = (this.#rivals.get(key) ?? 0) + change;
      if (rivals > 0) this.#rivals.set(key, rivals);
      else this.#rivals.delete(key);
    };
    count(1);
    try {
      return await write();
    } finally {
      count(-1);
    }
  }

  /** Runs a function of the update's caller. */
  async changing<T>(run: () => T | Promise<T>): Promise<T> {
    if (this.#queue) this.#queue.changing++;
    try {
      return await run();
    } finally {
      if (this.#queue) this.#queue.changing--;
    }
  }

  /** True if the update is the first in a queue that is slow, and others wait behind it. */
  get shouldOpenTurn(): boolean {
    const queue = this.#queue;
    if (!queue || frontOf(queue) !== this || this.#turnInProgress) return false;
    return queue.members.size > 1 && performance.now() - queue.madeAt >= SHARE_AFTER_MS;
  }

  /** How long a new shared turn stays open. A long turn is likely to lose, so losses shorten it. */
  get openMs(): number {
    return MAX_OPEN_MS / this.#losses;
  }

  /** Lets the next update join a shared turn. */
  passFront(turn: SharedTurn): void {
    const queue = this.#queue;
    if (!queue) return;
    queue.shared = turn;
    queue.members.delete(this);
    queue.sharing.add(this);
    const next = frontOf(queue);
    if (next) next.#wake?.();
    else turn.flush();
  }

  /**
   * Returns the shared turn for the next attempt, if any. It waits for the end of one that the update may not join,
   * because their writes would compete.
   */
  async turnToJoin(mayJoin: (turn: SharedTurn) => boolean, signal?: AbortSignal): Promise<SharedTurn | undefined> {
    if (this.#queue) await this.#regainFront(this.#queue, signal);
    const turn = this.#turnInProgress;
    if (!turn || mayJoin(turn)) return turn;
    turn.flush();
    await turn.ended(signal);
    signal?.throwIfAborted();
    return undefined;
  }

  /** Only the first in the queue sees it. */
  get #turnInProgress(): SharedTurn | undefined {
    const queue = this.#queue;
    return queue && frontOf(queue) === this && !queue.shared?.isDone ? queue.shared : undefined;
  }

  /** The wait starts afresh, so that members that never win also share their last attempt. */
  async #regainFront(queue: TurnQueue, signal?: AbortSignal): Promise<void> {
    if (!queue.sharing.delete(this)) return;
    queue.members.add(this);
    await this.#awaitFront(queue, signal, performance.now());
  }

  /**
   * Waits for as long as the queue moves. In an outage, its members must not fail one after the other, and the
   * function of the first may itself be waiting for a later one. `movedAt` counts like a win.
   */
  async #awaitFront(queue: TurnQueue, signal?: AbortSignal, movedAt = -Infinity): Promise<void> {
    while (frontOf(queue) !== this) {
      signal?.throwIfAborted();
      const patienceMs = Math.max(queue.wonAt, movedAt) + MAX_CONTEST_MS - performance.now();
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

  /** Records the update's success. A write without its condition is not a win. */
  stored(hasDroppedCondition: boolean): void {
    if (!this.#queue) return;
    if (!hasDroppedCondition) {
      this.#queue.wonAt = performance.now();
      this.#queue.hasGivenUp = false;
      this.#queue.isLosing = false;
    } else if (this.#hasUsedAllTurns) {
      this.#queue.hasGivenUp = true;
    }
  }

  /** Must be called when the update ends. */
  leave(): void {
    if (!this.#queue) return;
    this.#queue.members.delete(this);
    this.#queue.sharing.delete(this);
    const next = frontOf(this.#queue);
    if (next) next.#wake?.();
    else if (this.#queue.sharing.size === 0) this.#queues.delete(this.#key());
  }
}

function frontOf({ members }: TurnQueue): Contest | undefined {
  return members.values().next().value;
}
