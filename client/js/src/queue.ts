// Makes a burst of calls wait its turn. client/queue.go explains the rules.
import { Concurrency } from './concurrency.js';
import { kindOf } from './copies.js';
import type { Endpoint } from './endpoints.js';
import { MIN_OVERDUE_MS } from './health.js';
import { isLongPoll, type Request } from './request.js';
import { IS_WORKERD } from './shared-probe.js';

/** The lowest limit for the requests in progress, the highest one before any response, and the highest of all. */
interface Bounds {
  lowest: number;
  ramp: number;
  highest: number;
}

/** The client uses one endpoint at a time, so the highest limit is half of a node's default max_connections. */
const SERVER_BOUNDS: Bounds = { lowest: 64, ramp: 1024, highest: 2048 };
/**
 * A browser has six connections to a host, or with HTTP/2, which needs https, about 100 streams. It queues the other
 * requests while their timeouts run.
 */
const BROWSER_HTTP_BOUNDS: Bounds = { lowest: 24, ramp: 24, highest: 2048 };
const BROWSER_HTTPS_BOUNDS: Bounds = { lowest: 24, ramp: 100, highest: 2048 };
const IS_BROWSER = 'document' in globalThis || 'WorkerNavigator' in globalThis;

const RAMP_INTERVAL_MS = 5;
const RAMP_STEP = 32;
/** If a step of the ramp is this late, the responses wait for the event loop, and more requests would delay them. */
const BUSY_MS = 50;
const MAX_SHORT_LATENCY_MS = 1250;
const MAX_LONG_LATENCY_MS = 10000;
const MAX_STALL_FACTOR = 64;
const MIN_OUTAGE_MS = 5000;
/** A timer that is this late shows that the event loop was blocked, for example by the start of a burst. */
const BLOCKED_MS = 1000;

/** Allows one pass over the endpoints. */
export interface Slot {
  readonly started: number;
  readonly load: number;
  readonly generation: number;
  /** The part of the wait in which other calls were served. The rest counts toward the retry timeout. */
  readonly excusedMs: number;
}

/** What a pass says about the load on the nodes. One that was served late has needed several attempts. */
export type PassOutcome = 'served' | 'servedLate' | 'failed' | 'canceled';

interface Waiter {
  readonly since: number;
  /** How long the call waits in an outage. */
  readonly patienceMs: number;
  readonly signal?: AbortSignal;
  /** Ends the wait. It is undefined afterwards. */
  end?: (slot?: Slot) => void;
  next?: Waiter;
}

/** A linked list, because Array.shift and the first element of a Set take linear time in a long queue. */
class Line {
  #first?: Waiter;
  #last?: Waiter;

  /** The oldest call that still waits. */
  get first(): Waiter | undefined {
    while (this.#first && !this.#first.end) this.#first = this.#first.next;
    if (!this.#first) this.#last = undefined;
    return this.#first;
  }

  push(waiter: Waiter): void {
    if (this.#last) this.#last.next = waiter;
    this.#first ??= waiter;
    this.#last = waiter;
  }
}

/** Hands out slots. */
export class Queue {
  readonly #concurrency: Concurrency;
  readonly #maxRampSlots: number;
  /** All slots in use, and those of the current generation, which are not written off. */
  #used = 0;
  #load = 0;
  #generation = 0;
  readonly #retries = new Line();
  readonly #firstPasses = new Line();
  /** The calls of a burst often share a signal, and adding a listener takes linear time in Node.js. */
  readonly #bySignal = new Map<AbortSignal, Set<Waiter>>();
  /** It runs only while calls wait. */
  #timer?: ReturnType<typeof setTimeout>;
  /** When calls began to wait, until the first of their burst has ended. */
  #rampStart?: number;
  /** When a slot was last released, added or written off. */
  #movedAt = -Infinity;
  #stallFactor = 1;
  #servedAt = -Infinity;
  #failedAt = -Infinity;
  /** When the event loop has last resumed. No call could be served before, so that time is no outage. */
  #resumedAt = -Infinity;
  #timerSetAt = -Infinity;

  constructor({ lowest, ramp, highest }: Bounds, maxLatencyMs: number) {
    this.#maxRampSlots = ramp;
    this.#concurrency = new Concurrency(lowest, highest, maxLatencyMs);
  }

  /** Returns a slot if one is free. The caller must release it. */
  take(now = performance.now(), excusedMs = 0): Slot | undefined {
    const { limit, highest } = this.#concurrency;
    if (this.#load + 1 > limit || this.#used + 1 > highest) return undefined;
    this.#used++;
    this.#load++;
    return { started: now, load: this.#load, generation: this.#generation, excusedMs };
  }

  /** Waits for a slot after `take` has found none. Returns none after an abort, or in an outage until `deadline`. */
  wait(deadline: number, isRetry: boolean, signal?: AbortSignal): Promise<Slot | undefined> {
    return new Promise((end) => {
      if (signal?.aborted) return end(undefined);
      const now = performance.now();
      if (!this.#next) {
        this.#rampStart = now;
        this.#movedAt = now;
        this.#stallFactor = 1;
        this.#schedule(now, RAMP_INTERVAL_MS);
      }
      const waiter = { since: now, patienceMs: Math.max(deadline - now, MIN_OUTAGE_MS), signal, end };
      (isRetry ? this.#retries : this.#firstPasses).push(waiter);
      if (!signal) return;
      this.#bySignal.set(signal, (this.#bySignal.get(signal) ?? new Set<Waiter>()).add(waiter));
      if (this.#bySignal.get(signal)?.size === 1) signal.addEventListener('abort', this.#onAbort);
    });
  }

  release(slot: Slot, outcome: PassOutcome): void {
    const now = performance.now();
    this.#used--;
    if (slot.generation === this.#generation) this.#load--;
    if (outcome === 'served') this.#concurrency.served(slot.load, now - slot.started);
    if (outcome === 'served' || outcome === 'servedLate') this.#servedAt = now;
    if (outcome === 'failed') {
      this.#concurrency.lower();
      this.#failedAt = now;
    }
    this.#movedAt = now;
    this.#stallFactor = 1;
    const isOfBurst = this.#rampStart !== undefined && this.#rampStart - slot.started <= RAMP_INTERVAL_MS;
    if (isOfBurst) this.#rampStart = undefined;
    this.#admit(now);
  }

  get #next(): Waiter | undefined {
    return this.#retries.first ?? this.#firstPasses.first;
  }

  /** Hands out the free slots, and ends the calls that have waited through an outage. */
  #admit(now: number): void {
    if (now - this.#timerSetAt > MIN_OVERDUE_MS + BLOCKED_MS) this.#resumedAt = now;
    for (let waiter = this.#next; waiter; waiter = this.#next) {
      const unservedSince = Math.max(waiter.since, this.#servedAt, this.#resumedAt);
      const isOutage = this.#failedAt > unservedSince && now - unservedSince >= waiter.patienceMs;
      const slot = isOutage ? undefined : this.take(now, unservedSince - waiter.since);
      if (!slot && !isOutage) return;
      this.#end(waiter, slot);
    }
    clearTimeout(this.#timer);
  }

  #end(waiter: Waiter, slot?: Slot): void {
    const { end, signal } = waiter;
    waiter.end = undefined;
    end?.(slot);
    const sharing = signal && this.#bySignal.get(signal);
    sharing?.delete(waiter);
    if (!signal || sharing?.size) return;
    this.#bySignal.delete(signal);
    signal.removeEventListener('abort', this.#onAbort);
  }

  readonly #onAbort = ({ target }: Event): void => {
    for (const waiter of this.#bySignal.get(target as AbortSignal) ?? []) this.#end(waiter);
    this.#admit(performance.now());
  };

  #schedule(now: number, delayMs: number): void {
    this.#timerSetAt = now;
    this.#timer = setTimeout(this.#onSilence, delayMs);
  }

  /** Applies the rules for times without responses. */
  readonly #onSilence = (): void => {
    const now = performance.now();
    const concurrency = this.#concurrency;
    const writtenOff = this.#used - this.#load;
    const rampRoom = this.#maxRampSlots - writtenOff - concurrency.limit;
    let isRamping = this.#rampStart !== undefined && rampRoom > 0;
    if (isRamping) {
      const isBusy = now - this.#timerSetAt > BUSY_MS;
      if (!isBusy) concurrency.raise(Math.min(RAMP_STEP, rampRoom));
      this.#movedAt = now;
    } else if (now - this.#movedAt >= this.#stallFactor * concurrency.stallMs) {
      this.#generation++;
      this.#load = 0;
      concurrency.limit = concurrency.lowest;
      this.#rampStart = now;
      this.#movedAt = now;
      isRamping = true;
      this.#stallFactor = Math.min(2 * this.#stallFactor, MAX_STALL_FACTOR);
    }
    this.#admit(now);
    if (this.#next) this.#schedule(now, isRamping ? RAMP_INTERVAL_MS : MIN_OVERDUE_MS);
  };
}

/** The queues of a client: one for requests for one key, and one for all others, so that batches do not delay them. */
export class Queues {
  readonly #bounds: Bounds;
  /** A limit that the caller has set holds for all requests together. */
  readonly #isFixed: boolean;
  #current?: { short: Queue; long: Queue };

  constructor(endpoints: Endpoint[], maxConnections?: number) {
    const mayUseHttp2 = endpoints.some(({ url }) => url.startsWith('https:'));
    this.#isFixed = maxConnections !== undefined;
    if (maxConnections) this.#bounds = { lowest: maxConnections, ramp: maxConnections, highest: maxConnections };
    else if (IS_BROWSER) this.#bounds = mayUseHttp2 ? BROWSER_HTTPS_BOUNDS : BROWSER_HTTP_BOUNDS;
    else this.#bounds = SERVER_BOUNDS;
  }

  /** Returns the queue in which all passes of a request wait, if any. */
  forRequest(request: Request): Queue | undefined {
    // A page that is closing cannot wait, and a long poll would keep its slot for minutes.
    if (request.keepalive || isLongPoll(request)) return undefined;
    this.#current ??= this.#create();
    const kind = kindOf(request);
    return kind === 'bulk' || kind === 'untimed' ? this.#current.long : this.#current.short;
  }

  #create(): { short: Queue; long: Queue } {
    // In Cloudflare Workers, one request must not settle the promise of another, and one that ends would never
    // release its slots. So only calls that start in the same turn share queues. They belong to one request.
    if (IS_WORKERD) {
      queueMicrotask(() => {
        this.#current = undefined;
      });
    }
    const long = new Queue(this.#bounds, MAX_LONG_LATENCY_MS);
    return { short: this.#isFixed ? long : new Queue(this.#bounds, MAX_SHORT_LATENCY_MS), long };
  }
}
