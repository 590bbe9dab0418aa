// The method `update`. client/updateonce.go explains the steps for an idempotency key.
import { FETCH_MAY_RESEND } from './attempt.js';
import { type Body, toBytes } from './encoding.js';
import { DynamoError } from './errors.js';
import { isExactContext, randomKey } from './idempotency.js';
import {
  ConditionUnavailable,
  hasKeyChanged,
  type InternalOptions,
  type OptionalCondition,
  type Put,
  putPlainForm,
  putUnderLww,
  putWithOptionalCondition,
  Rereads,
} from './optional.js';
import type { GetOptions, UpdateOptions, WriteOptions } from './options.js';
import { UndecidedError } from './outcomes.js';
import { parseFirstAttempt, refusesRequest } from './retry-age.js';
import { copyValue, SharedTurn, TurnMissed } from './shared-turn.js';
import type { Contest } from './turns.js';
import { ConflictError, decodeValue, ETAG_NO_VALUE, marksOf, type Reply, Value, type WriteResult } from './value.js';

/** The key of an update, and the requests for it. */
export interface UpdateTarget {
  read(options: GetOptions): Promise<Reply>;
  put(value: Body, options: WriteOptions, internal?: InternalOptions): Promise<WriteResult>;
  delete(options: WriteOptions): Promise<WriteResult>;
  newContest(): Contest;
}

type Change = (current: Value) => Body | Promise<Body>;

export function update(target: UpdateTarget, change: Change, options: UpdateOptions): Promise<WriteResult> {
  const call = new Update(target, change, options);
  return options.idempotencyKey ? call.runOnce(false) : call.run();
}

/** A call of `Client.update`. */
class Update {
  readonly #target: UpdateTarget;
  readonly #change: Change;
  readonly #options: UpdateOptions;
  readonly #contest: Contest;
  readonly #rereads = new Rereads();
  /** True if the latest write has had a condition that any concurrent write breaks. */
  #takesTurns = false;
  /** True if the latest attempt has read the key, but the caller's functions have given no value to write. */
  #hasNoValue = false;
  /** Sends the plain form of the latest write. It is set only if that was under lww. */
  #overwrite?: () => Promise<WriteResult>;
  /** True with an idempotency key, or if the put of a shared turn has failed, perhaps because of another value. */
  #mustWriteAlone: boolean;
  /** How long the caller's function has taken after the latest read. */
  #changeMs = 0;

  constructor(target: UpdateTarget, change: Change, options: UpdateOptions) {
    this.#target = target;
    this.#change = change;
    this.#options = options;
    this.#contest = target.newContest();
    this.#mustWriteAlone = Boolean(options.idempotencyKey);
  }

  /** Makes attempts until one succeeds, or fails for a reason that a new read does not remove. */
  async run(): Promise<WriteResult> {
    const rereads = this.#rereads;
    const contest = this.#contest;
    let turn: SharedTurn | undefined;
    try {
      for (;;) {
        const started = performance.now();
        try {
          const result = await (turn ? this.#joinTurn(turn) : this.#attempt());
          contest.stored(rereads.hasDroppedCondition);
          return result;
        } catch (error) {
          if (this.#hasNoValue) throw error;
          if (this.#takesTurns && hasKeyChanged(error) && !rereads.isLast) {
            await contest.lost(performance.now() - started, this.#options.signal);
            rereads.needsQuorum = true; // a replica that is behind would make the call lose every time
          } else if (!(error instanceof TurnMissed) && !rereads.next(error)) {
            throw error;
          }
        }
        turn = await contest.turnToJoin((open) => this.#mayJoin(open), this.#options.signal);
        rereads.isExhausted = this.#takesTurns && contest.isOver(Boolean(this.#options.idempotencyKey));
      }
    } finally {
      contest.leave();
    }
  }

  /** Reads the key, calls the function and writes its result. */
  async #attempt(): Promise<WriteResult> {
    const options = this.#options;
    const rereads = this.#rereads;
    let reply: Reply;
    try {
      reply = await this.#read();
    } catch (error) {
      // Fallback nodes take a write even if none of them can serve a read.
      if (this.#overwrite && isUnreadable(error)) return this.#overwrite();
      throw error;
    }
    const read = decodeValue(reply);
    this.#hasNoValue = true;
    const current = await mergeSiblings(read, options);
    const started = performance.now();
    const value = await this.#contest.changing(() => this.#change(current));
    this.#changeMs = performance.now() - started;
    this.#hasNoValue = false;

    const contentType = options.contentType ?? current.contentType;
    const meta = options.meta ?? current.meta;
    const identity = { context: current.context, idempotencyKey: randomKey(), firstAttempt: undefined };
    const plain = { ...options, contentType, meta, ...identity };
    const conditional = { ...plain, ifMatch: current.etag ?? ETAG_NO_VALUE };
    const internal: InternalOptions = { keep: attributesToKeep(current, options), inherited: marksOf(read) };
    const put: Put = (...settings) => this.#target.put(value, ...settings);
    const forms = { conditional, plain, internal, current, rereads };
    this.#takesTurns = Boolean(options.idempotencyKey) || reply.headers.get('x-dynamo-needs-condition') === 'true';
    if (options.idempotencyKey) return put(this.#withCallersKey(conditional), internal);
    if (this.#takesTurns) {
      this.#overwrite = () => putPlainForm(put, forms);
      if (this.#contest.shouldYield && !rereads.isLast) {
        throw new DynamoError('precondition_failed', 'earlier updates are waiting for the key', 412); // a lost turn
      }
      const shouldShare = current.found && !this.#mustWriteAlone && this.#contest.shouldOpenTurn;
      if (shouldShare) return this.#openTurn(toBytes(value), forms);
      return this.#contest.competing(() => putUnderLww(put, forms));
    }
    if (!isExactContext(current.context ?? '')) return put(plain, internal);

    internal.ifGone = rereads.isLast ? 'mark' : 'refuse';
    if (!current.found) return putWithOptionalCondition(put, forms);
    return put(plain, internal).catch((error) => retryIfResent(error, options.signal));
  }

  /** Writes a value together with the changes of the next updates in the queue. */
  #openTurn(value: Uint8Array, forms: OptionalCondition): Promise<WriteResult> {
    this.#options.signal?.throwIfAborted();
    const { contentType, meta } = forms.plain;
    const base = copyValue(forms.current, value, { contentType, meta });
    const turn = new SharedTurn(base, this.#options, this.#contest.openMs, async (latest, isLast, signal) => {
      const rereads = forms.rereads.forSharedTurn(isLast);
      const conditional = { ...forms.conditional, signal };
      const plain = { ...forms.plain, signal };
      const put: Put = (...settings) => this.#target.put(latest, ...settings);
      const result = await putUnderLww(put, { ...forms, conditional, plain, rereads });
      return { result, hasDroppedCondition: rereads.hasDroppedCondition };
    });
    return this.#share(turn, value);
  }

  #mayJoin(turn: SharedTurn): boolean {
    return !this.#mustWriteAlone && turn.accepts(this.#options, this.#changeMs);
  }

  /** An attempt that takes its value from a shared turn instead of a read. */
  async #joinTurn(turn: SharedTurn): Promise<WriteResult> {
    let value: Uint8Array;
    try {
      value = toBytes(await this.#contest.changing(() => this.#change(turn.current)));
    } catch (error) {
      await this.#share(turn, undefined); // the error counts only if the changes before it are stored
      this.#hasNoValue = true;
      throw error;
    }
    return this.#share(turn, value);
  }

  /** Adds a value to a shared turn, lets the next update join, and returns the outcome of the attempt. */
  async #share(turn: SharedTurn, value: Uint8Array | undefined): Promise<WriteResult> {
    const { signal } = this.#options;
    signal?.throwIfAborted();
    turn.add(value, this.#rereads.isLast);
    this.#contest.passFront(turn);
    try {
      const { result, hasDroppedCondition } = await turn.outcomeFor(value, signal);
      this.#rereads.hasDroppedCondition = hasDroppedCondition;
      return result;
    } catch (error) {
      const needsNewRead = error instanceof TurnMissed || error instanceof ConditionUnavailable || hasKeyChanged(error);
      const maybeStored = value && error instanceof DynamoError && error.maybeStored;
      if (needsNewRead || maybeStored || signal?.aborted) throw error;
      this.#mustWriteAlone = true;
      throw new TurnMissed();
    }
  }

  /**
   * Reads the key. If that fails after a lost turn, the last attempt uses the value of any one primary, because the
   * update's own value lacks all changes since its previous read.
   */
  async #read(): Promise<Reply> {
    try {
      return await this.#target.read(this.#rereads.readOptions(this.#options));
    } catch (error) {
      if (!isUnreadable(error) || !this.#overwrite || !this.#contest.hasLost) throw error;
    }
    this.#rereads.isExhausted = true;
    return this.#target.read({ ...this.#options, r: 1, sloppy: false });
  }

  /** Like `run`, for the caller's idempotency key. `isUndecided` is true if an earlier call may have stored it. */
  async runOnce(isUndecided: boolean): Promise<WriteResult> {
    const firstAttempt = parseFirstAttempt(this.#options.firstAttempt) ?? Date.now();
    this.#rereads.needsQuorum = true; // a read that is behind would only lose the vote
    let failure: unknown;
    try {
      return await this.run();
    } catch (error) {
      failure = error;
    }
    if (this.#hasNoValue || isValueRefused(failure)) {
      const lookupError = await this.#lookUpKey();
      if (!lookupError || hasKeyChanged(lookupError)) throw failure;
      failure = lookupError;
    }

    const cause = failure instanceof UndecidedError ? failure.cause : (failure as Error);
    // If another request has left the receipt, an undecided attempt of this call has no effect.
    if (cause instanceof DynamoError && cause.code === 'idempotency_key_reused') return { replayed: true, deferred: 0 };
    const isFinal = cause instanceof DynamoError && (refusesRequest(cause) || cause.code === 'ttl_ignored');
    if (!(failure instanceof UndecidedError) && (!isUndecided || isFinal)) throw failure;
    // The same request could only be refused if another call has won meanwhile.
    const repeat = (signal?: AbortSignal) =>
      new Update(this.#target, this.#change, { ...this.#options, firstAttempt, signal }).runOnce(true);
    throw new UndecidedError(cause, repeat);
  }

  /** Adapts the options of a conditional write. */
  #withCallersKey(write: WriteOptions): WriteOptions {
    const { idempotencyKey, firstAttempt } = this.#options;
    // Without a context, the node reads the attributes that the put keeps.
    const { r } = this.#rereads.readOptions(write);
    // With sloppy: false, the write gets a vote whatever N and W are.
    return { ...write, context: undefined, idempotencyKey, firstAttempt, r, sloppy: false };
  }

  /**
   * Sends a write whose conditions contradict each other, so that it never takes effect, and returns its error. That is
   * idempotency_key_reused if the key has a receipt. It is a delete, because a put needs a valid value.
   */
  #lookUpKey(): Promise<unknown> {
    const { w, signal } = this.#options;
    const never = this.#withCallersKey({ w, signal, ifMatch: '*', ifAbsent: true });
    return this.#target.delete(never).then(
      () => undefined,
      (error) => error,
    );
  }
}

function isUnreadable(error: unknown): boolean {
  return error instanceof DynamoError && error.status === 503;
}

/** Reports whether a node has refused the value of a put, which it does before it looks for a receipt. */
function isValueRefused(error: unknown): boolean {
  return error instanceof DynamoError && (error.code === 'value_refused' || error.status === 413);
}

/**
 * Sends the put of an update again if it was refused, but a browser may have sent it before. The function must
 * not run again then. A retry is not refused because its value is gone.
 */
function retryIfResent(error: unknown, signal?: AbortSignal): Promise<WriteResult> {
  if (!FETCH_MAY_RESEND || !(error instanceof UndecidedError)) throw error;
  if (!(error.cause instanceof DynamoError) || error.cause.code !== 'stale_context') throw error;
  return error.retry(signal);
}

/**
 * Lists the attributes that the node must take from the current value. The request also carries them
 * as they were read, for a node that cannot reach that value or runs a release before 0.4.
 */
function attributesToKeep({ found, expires }: Value, { ttlSeconds, meta }: UpdateOptions): string | undefined {
  const names = [];
  if (found && ttlSeconds == null) names.push(expires ? `ttl=${Math.floor(expires.getTime() / 1000)}` : 'ttl');
  if (found && meta == null) names.push('meta');
  return names.join(', ') || undefined;
}

async function mergeSiblings(value: Value, { merge }: UpdateOptions): Promise<Value> {
  if (value.siblings.length === 0) return value;
  if (!merge) throw new ConflictError(value);
  const [newest] = value.siblings.filter((s) => !s.deleted).sort((a, b) => b.time.getTime() - a.time.getTime());
  const merged = toBytes(await merge(value.siblings));
  const { context, etag, inexact, deferred } = value;
  const expires = value.expires?.toISOString();
  const attributes = { expires, content_type: newest?.contentType, meta: newest?.meta };
  return new Value({ context, etag, inexact, deferred, ...attributes }, merged);
}
