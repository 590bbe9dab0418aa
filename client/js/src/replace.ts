// The option `replace` of put. client/replace.go explains the steps.
import { DynamoError } from './errors.js';
import { isExactContext, randomKey } from './idempotency.js';
import type { WriteOptions } from './options.js';
import { FinalRefusal, isConditionUnavailable, type Request } from './transport.js';
import type { Value, WriteResult } from './value.js';

/** Limits how often a replacement or an update reads its key. */
export const MAX_UPDATE_ATTEMPTS = 10;

/** The parts of a write that only the client itself sets. */
export interface InternalOptions extends Pick<Request, 'inherited' | 'hasAlternative'> {
  /** The value of X-Dynamo-Keep. */
  keep?: string;
}

type Put = (options: WriteOptions, internal?: InternalOptions) => Promise<WriteResult>;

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
      if (isLast || !keyHasChanged(error)) throw error;
      hasVotes ||= error instanceof FinalRefusal;
    }
  }
}

function keyHasChanged(error: unknown): boolean {
  return error instanceof DynamoError && ['stale_context', 'precondition_failed'].includes(error.code);
}

async function replaceOnce(put: Put, options: WriteOptions, attempt: ReplaceAttempt): Promise<WriteResult> {
  const { context, etag, found, deferred } = attempt.current;
  const plain = { ...options, context, idempotencyKey: options.idempotencyKey ?? randomKey() };
  if (!isExactContext(context ?? '')) return put(plain);

  const hasAlternative = options.sloppy !== false;
  const condition = attempt.hasVotes && found ? { ifMatch: '*', context: undefined } : { ifMatch: etag };
  try {
    // A deferred sibling outlives the replacement, but an inexact value does not.
    return await put({ ...plain, ...condition }, { inherited: { deferred }, hasAlternative });
  } catch (error) {
    if (!hasAlternative || !(error instanceof DynamoError)) throw error;
    const needsPlainPut = isConditionUnavailable(error) || (attempt.isLast && error.code === 'precondition_failed');
    if (!needsPlainPut) throw error;
  }
  return put(plain, { inherited: { deferred, inexact: 'partial' } });
}
