// The errors of calls that may have stored something.
import { DynamoError } from './errors.js';
import type { WriteResult } from './value.js';

/** The outcome of one item. A get has `value`, also for a missing key. A failed item has only `error`. */
export interface BatchResult extends WriteResult {
  error?: DynamoError;
}

/**
 * Some items of a batch have failed. The code is "batch_failed", or that of the request if it failed as
 * a whole. `maybeStored` is false only if no item was stored.
 */
export class BatchError extends DynamoError {
  override name = 'BatchError';

  constructor(
    { code, detail, status, maybeStored, requestId }: DynamoError,
    /** One result for each item. Those without an `error` have succeeded. */
    readonly results: BatchResult[],
  ) {
    super(code, detail, status, maybeStored, requestId);
  }
}

const REMEDY = "call this error's retry, with which it counts once";

/** A write may have taken effect. Repeating the call could make the change twice; use `retry`. */
export class UndecidedError extends DynamoError {
  override name = 'UndecidedError';

  constructor(
    override readonly cause: Error,
    /**
     * Resends the same request. Throws another UndecidedError if no node accepts it, or the final error
     * retry_too_late if the cluster can no longer tell whether the write was stored. For an update with an
     * `idempotencyKey`, it repeats the whole call, including its function.
     */
    readonly retry: (signal?: AbortSignal) => Promise<WriteResult>,
  ) {
    super('undecided', `the write may have been applied; last error: ${cause?.message ?? cause}; ${REMEDY}`, 0, true);
    if (cause instanceof DynamoError) this.requestId = cause.requestId;
  }
}
