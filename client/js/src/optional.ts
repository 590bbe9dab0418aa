// Writes whose condition is dropped if it cannot be checked. client/optional.go explains why.
import { DynamoError } from './errors.js';
import type { WriteOptions } from './options.js';
import { isConditionUnavailable, type Request } from './transport.js';
import type { WriteResult } from './value.js';

/** The parts of a write that only the client itself sets. */
export interface InternalOptions extends Pick<Request, 'inherited' | 'hasAlternative'> {
  /** The value of X-Dynamo-Keep. */
  keep?: string;
  /** Sets X-Dynamo-Replace. */
  isReplacement?: boolean;
}

export type Put = (options: WriteOptions, internal?: InternalOptions) => Promise<WriteResult>;

/** A put in its two forms. They have the same idempotency key. */
interface OptionalCondition {
  conditional: WriteOptions;
  plain: WriteOptions;
  internal: InternalOptions;
  /** The caller will not read the key again if the condition fails. */
  isLast: boolean;
}

/**
 * Sends the conditional form. If no node can check the condition, or it fails in the last attempt, it sends the
 * plain form and marks the result as partial. With `sloppy: false`, it throws the error instead.
 */
export async function putWithOptionalCondition(put: Put, write: OptionalCondition): Promise<WriteResult> {
  const { conditional, plain, internal, isLast } = write;
  const hasAlternative = plain.sloppy !== false;
  try {
    return await put(conditional, { ...internal, hasAlternative });
  } catch (error) {
    if (!hasAlternative || !(error instanceof DynamoError)) throw error;
    const needsPlainPut = isConditionUnavailable(error) || (isLast && error.code === 'precondition_failed');
    if (!needsPlainPut) throw error;
  }
  return put(plain, { ...internal, inherited: { ...internal.inherited, inexact: 'partial' } });
}

/** Reports whether a write was refused because of another one, so that it may succeed after a new read. */
export function hasKeyChanged(error: unknown): boolean {
  return error instanceof DynamoError && ['stale_context', 'precondition_failed'].includes(error.code);
}
