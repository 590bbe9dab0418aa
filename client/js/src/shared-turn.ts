// One put for several updates under lww. client/sharedturn.go explains the rules.
import { DynamoError } from './errors.js';
import type { UpdateOptions } from './options.js';
import { UndecidedError } from './outcomes.js';
import { Value, type WriteResult } from './value.js';

/** Makes an update start again, because a shared turn has not stored its change. Its caller never gets it. */
export class TurnMissed extends Error {}

interface Stored {
  result: WriteResult;
  hasDroppedCondition: boolean;
}

/** Sends the put. `isLast` is true if a member will not try again. */
type Send = (value: Uint8Array, isLast: boolean, signal: AbortSignal) => Promise<Stored>;

export class SharedTurn {
  readonly #base: Value;
  readonly #options: string;
  readonly #closesAt: number;
  readonly #controller = new AbortController();
  readonly #outcome: Promise<Stored>;
  /** Ends the time in which updates can join. It is undefined afterwards. */
  #close?: (shouldSend: boolean) => void;
  /** The result of the latest function that has succeeded. */
  #value: Uint8Array = new Uint8Array();
  #members = 0;
  #isLast = false;
  #isSent = false;
  #isDone = false;

  /** `base` is the result of the read, with the attributes of the put. */
  constructor(base: Value, options: UpdateOptions, openMs: number, send: Send) {
    this.#base = base;
    this.#options = describe(options);
    this.#closesAt = performance.now() + openMs;
    const timer = setTimeout(() => this.flush(), openMs);
    this.#outcome = new Promise<Stored>((resolve, reject) => {
      this.#close = (shouldSend) => {
        clearTimeout(timer);
        this.#close = undefined;
        this.#isSent = shouldSend;
        if (shouldSend) resolve(send(this.#value, this.#isLast, this.#controller.signal));
        else reject(new TurnMissed());
      };
    }).finally(() => {
      this.#isDone = true;
    });
  }

  get isDone(): boolean {
    return this.#isDone;
  }

  /** The value for the next function. */
  get current(): Value {
    return copyValue(this.#base, this.#value);
  }

  /** Reports whether an update fits into the turn, and its function is likely to end in time. */
  accepts(options: UpdateOptions, changeMs: number): boolean {
    const hasTime = performance.now() + changeMs < this.#closesAt;
    return Boolean(this.#close) && hasTime && describe(options) === this.#options;
  }

  /** Sends the put now, if the turn is still open. */
  flush(): void {
    this.#close?.(true);
  }

  /** Makes an update a member, which must then call `outcomeFor`. It has no value if its function has failed. */
  add(value: Uint8Array | undefined, isLast: boolean): void {
    if (!this.#close) throw new TurnMissed();
    this.#members++;
    this.#isLast ||= isLast;
    this.#value = value ?? this.#value;
  }

  /** Waits for the end of the turn, and reports whether that has come before an abort. */
  ended(signal?: AbortSignal): Promise<boolean> {
    return new Promise((resolve) => {
      const onAbort = () => resolve(false);
      const onEnd = () => {
        signal?.removeEventListener('abort', onAbort);
        resolve(true);
      };
      if (signal?.aborted) onAbort();
      signal?.addEventListener('abort', onAbort);
      this.#outcome.then(onEnd, onEnd);
    });
  }

  /** Waits for the put on behalf of the member that has added `value`. */
  async outcomeFor(value: Uint8Array | undefined, signal?: AbortSignal): Promise<Stored> {
    if (await this.ended(signal)) {
      if (!value) return this.#outcome;
      const result = await this.#ownResult(value, this.#result());
      return { ...(await this.#outcome), result };
    }
    this.#members--;
    if (value) this.#close?.(false);
    if (this.#members === 0) this.#controller.abort(signal?.reason);
    throw value && this.#isSent ? this.#undecided(value, signal?.reason) : signal?.reason;
  }

  async #result(): Promise<WriteResult> {
    return (await this.#outcome).result;
  }

  /** Adapts the outcome of the put, so that it covers no later change of the turn. */
  async #ownResult(own: Uint8Array, put: Promise<WriteResult>): Promise<WriteResult> {
    try {
      const result = await put;
      if (own === this.#value) return result;
      const { context, etag } = this.#base;
      return { ...result, context, etag, value: result.value && copyValue(result.value, own, { context, etag }) };
    } catch (error) {
      if (!(error instanceof UndecidedError)) throw error;
      throw new UndecidedError(error.cause, (signal) => this.#ownResult(own, error.retry(signal)));
    }
  }

  /** Returns the error of a call that was aborted during the put. */
  #undecided(own: Uint8Array, cause: Error): UndecidedError {
    return new UndecidedError(cause, async (signal) => {
      if (!(await this.ended(signal))) throw this.#undecided(own, signal?.reason);
      return this.#ownResult(own, this.#result()).catch((error) => {
        if (error instanceof UndecidedError) return error.retry(signal);
        if (error instanceof DynamoError && error.maybeStored) throw error;
        throw new DynamoError('precondition_failed', 'the change was not stored; call update again', 412);
      });
    });
  }
}

/** Returns a text that is equal for updates that would send the same requests. */
function describe(options: UpdateOptions): string {
  const { r, w, sloppy, contentType, ttlSeconds, meta, returnValue } = options;
  return JSON.stringify([r, w, sloppy, contentType, ttlSeconds, meta, returnValue]);
}

/** Returns a value with other bytes, and perhaps other attributes. It shares no memory with the arguments. */
export function copyValue(value: Value, bytes: Uint8Array, changes: Partial<Value> = {}): Value {
  const { context, etag, inexact, deferred, quorum, expires, contentType, meta } = { ...value, ...changes };
  const attributes = { expires: expires?.toISOString(), content_type: contentType, meta: { ...meta } };
  return new Value({ context, etag, inexact, deferred, quorum, ...attributes }, new Uint8Array(bytes));
}
