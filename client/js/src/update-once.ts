// The option `idempotencyKey` of update. client/updateonce.go explains the steps.
import { DynamoError } from './errors.js';
import { hasKeyChanged } from './optional.js';
import { UndecidedError } from './outcomes.js';
import { parseFirstAttempt, refusesRequest } from './retry-age.js';
import { Update } from './update-loop.js';
import { withCallersKey } from './update-put.js';
import type { WriteResult } from './value.js';

/** These conditions contradict each other. They are for a delete, because a put needs a valid value. */
const IMPOSSIBLE_WRITE = { ifMatch: '"never"', ifAbsent: true };

/** Runs an update with the caller's idempotency key. `isUndecided` is true if an earlier call may have stored it. */
export async function runOnce(call: Update, isUndecided: boolean): Promise<WriteResult> {
  const { target, change, options } = call;
  const firstAttempt = parseFirstAttempt(options.firstAttempt) ?? Date.now();
  call.rereads.needsQuorum = true; // a read that is behind would only lose the vote
  let failure: unknown;
  try {
    return await call.run();
  } catch (error) {
    failure = error;
  }
  // A starved call may have had no vote.
  if (call.hasNoValue || isValueRefused(failure) || hasKeyChanged(failure)) {
    const lookupError = await lookUpKey(call);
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
    runOnce(new Update(target, change, { ...options, firstAttempt, signal }), true);
  throw new UndecidedError(cause, repeat);
}

/** Returns the error of a write that never takes effect. That is idempotency_key_reused if the key has a receipt. */
function lookUpKey({ target, options }: Update): Promise<unknown> {
  const { w, signal } = options;
  return target.delete(withCallersKey({ ...IMPOSSIBLE_WRITE, w, signal }, options)).then(
    () => undefined,
    (error) => error,
  );
}

/** Reports whether a node has refused the value of a put, which it does before it looks for a receipt. */
function isValueRefused(error: unknown): boolean {
  return error instanceof DynamoError && (error.code === 'value_refused' || error.status === 413);
}
