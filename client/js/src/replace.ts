// The option `replace` of put. client/replace.go explains the steps.
import { DynamoError } from './errors.js';
import { isExactContext, randomKey } from './idempotency.js';
import type { Notify } from './notice.js';
import { type Put, putWithOptionalCondition, Rereads } from './optional.js';
import type { GetOptions, WriteOptions } from './options.js';
import type { Value, WriteResult } from './value.js';

type Get = (options: GetOptions) => Promise<Value>;

/** What a replacement knows when it writes. */
interface ReplaceAttempt {
  current: Value;
  /** True if the condition of an earlier attempt has failed. */
  hasLost: boolean;
  rereads: Rereads;
}

export async function replace(get: Get, put: Put, notify: Notify, options: WriteOptions): Promise<WriteResult> {
  if (options.context || options.ifMatch || options.ifAbsent) {
    throw new TypeError('replace cannot be combined with a context or a condition');
  }
  let hasLost = false;
  const rereads = new Rereads(notify);
  for (;;) {
    const current = await get(rereads.readOptions(options));
    try {
      return await replaceOnce(put, options, { current, hasLost, rereads });
    } catch (error) {
      if (!rereads.next(error)) throw error;
      hasLost ||= error instanceof DynamoError && error.code === 'precondition_failed';
    }
  }
}

async function replaceOnce(put: Put, options: WriteOptions, attempt: ReplaceAttempt): Promise<WriteResult> {
  const { current, hasLost, rereads } = attempt;
  const { context, etag, found, deferred } = current;
  const plain = { ...options, context, idempotencyKey: options.idempotencyKey ?? randomKey() };
  if (!isExactContext(context ?? '')) return put(plain, { isReplacement: true });

  const condition = hasLost && found ? { ifMatch: '*', context: undefined } : { ifMatch: etag };
  const conditional = { ...plain, ...condition };
  // A deferred sibling outlives the replacement, but an inexact value does not.
  const internal = { inherited: { deferred }, isReplacement: true };
  return putWithOptionalCondition(put, { conditional, plain, internal, current }, rereads);
}
