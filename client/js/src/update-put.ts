// The request with which an update writes its value. Its twin is client/updateput.go.
import { FETCH_MAY_RESEND } from './attempt.js';
import { toBytes } from './encoding.js';
import { DynamoError } from './errors.js';
import { isExactContext, randomKey } from './idempotency.js';
import {
  atLeastQuorum,
  type InternalOptions,
  type OptionalCondition,
  type Put,
  putWithOptionalCondition,
  type Rereads,
} from './optional.js';
import type { UpdateOptions, WriteOptions } from './options.js';
import { UndecidedError } from './outcomes.js';
import { ConflictError, ETAG_NO_VALUE, type Marks, Value, type WriteResult } from './value.js';

/** Returns the put that changes `base`. */
export function formsOf(
  options: UpdateOptions,
  { base, inherited }: { base: Value; inherited: Marks },
): OptionalCondition {
  const attributes = { contentType: options.contentType ?? base.contentType, meta: options.meta ?? base.meta };
  const identity = { context: base.context, idempotencyKey: randomKey(), firstAttempt: undefined };
  const plain = { ...options, ...attributes, ...identity };
  const conditional = { ...plain, ifMatch: base.etag ?? ETAG_NO_VALUE };
  const internal: InternalOptions = { keep: attributesToKeep(base, options), inherited };
  if (options.idempotencyKey) {
    return { conditional: withCallersKey(conditional, options), plain, internal, current: base };
  }
  if (isExactContext(base.context ?? '')) internal.ifGone = 'refuse';
  return { conditional, plain, internal, current: base };
}

/** Adapts the options of a conditional write to the caller's idempotency key; see update-once.ts. */
export function withCallersKey(write: WriteOptions, options: UpdateOptions): WriteOptions {
  const { idempotencyKey, firstAttempt } = options;
  // Without a context, the node reads the attributes that the put keeps.
  const { r } = atLeastQuorum(write);
  // With sloppy: false, the write gets a vote whatever N and W are.
  return { ...write, context: undefined, idempotencyKey, firstAttempt, r, sloppy: false };
}

/** Sends the put of an update whose read has asked for no condition. */
export function putWithoutTurn(put: Put, write: OptionalCondition, rereads: Rereads): Promise<WriteResult> {
  const { plain, internal, current } = write;
  if (!isExactContext(current.context ?? '')) return put(plain, internal);
  if (!current.found) return putWithOptionalCondition(put, write, rereads);
  return put(plain, internal).catch((error) => retryIfResent(error, plain.signal));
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
 * as they were read, for a node that cannot reach that value.
 */
function attributesToKeep({ found, expires }: Value, { ttlSeconds, meta }: UpdateOptions): string | undefined {
  const names = [];
  if (found && ttlSeconds == null) names.push(expires ? `ttl=${Math.floor(expires.getTime() / 1000)}` : 'ttl');
  if (found && meta == null) names.push('meta');
  return names.join(', ') || undefined;
}

export async function mergeSiblings(value: Value, { merge }: UpdateOptions): Promise<Value> {
  if (!merge) throw new ConflictError(value);
  const [newest] = value.siblings.filter((s) => !s.deleted).sort((a, b) => b.time.getTime() - a.time.getTime());
  const merged = toBytes(await merge(value.siblings));
  const { context, etag, inexact, deferred } = value;
  const expires = value.expires?.toISOString();
  const attributes = { expires, content_type: newest?.contentType, meta: newest?.meta };
  return new Value({ context, etag, inexact, deferred, ...attributes }, merged);
}
