// The option `replace` of put. client/replace.go explains the steps.
import { isExactContext, randomKey } from './idempotency.js';
import { hasKeyChanged, type Put, putWithOptionalCondition } from './optional.js';
import type { WriteOptions } from './options.js';
import { FinalRefusal } from './transport.js';
import type { Value, WriteResult } from './value.js';

/** Limits how often a replacement or an update reads its key. */
export const MAX_UPDATE_ATTEMPTS = 10;

/** What a replacement knows when it writes. */
interface ReplaceAttempt {
  current: Value;
  /** True if a vote has refused an earlier attempt. */
  hasVotes: boolean;
  isLast: boolean;
}

export async function replace(get: () => Promise<Value>, put: Put, options: WriteOptions): Promise<WriteResult> {
  if (options.context || options.ifMatch || options.ifAbsent) {
    throw new TypeError('replace cannot be combined with a context or a condition');
  }
  let hasVotes = false;
  for (let attempt = 1; ; attempt++) {
    const current = await get();
    const isLast = attempt === MAX_UPDATE_ATTEMPTS;
    try {
      return await replaceOnce(put, options, { current, hasVotes, isLast });
    } catch (error) {
      if (isLast || !hasKeyChanged(error)) throw error;
      hasVotes ||= error instanceof FinalRefusal;
    }
  }
}

async function replaceOnce(put: Put, options: WriteOptions, attempt: ReplaceAttempt): Promise<WriteResult> {
  const { context, etag, found, deferred } = attempt.current;
  const plain = { ...options, context, idempotencyKey: options.idempotencyKey ?? randomKey() };
  if (!isExactContext(context ?? '')) return put(plain);

  const condition = attempt.hasVotes && found ? { ifMatch: '*', context: undefined } : { ifMatch: etag };
  const conditional = { ...plain, ...condition };
  // A deferred sibling outlives the replacement, but an inexact value does not.
  const internal = { inherited: { deferred }, isReplacement: true };
  return putWithOptionalCondition(put, { conditional, plain, internal, isLast: attempt.isLast });
}
