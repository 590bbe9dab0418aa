import { isUnknownToNode } from './errors.js';
import type { InternalOptions } from './optional.js';
import type { WriteOptions } from './options.js';
import { UndecidedError } from './outcomes.js';
import { ETAG_NO_VALUE, type WriteResult } from './value.js';

export type Write = (options: WriteOptions, internal?: InternalOptions) => Promise<WriteResult>;

/** What a client knows from its latest operation that needed a value. */
export interface GuardSupport {
  isKnown: boolean;
}

/**
 * Sends an operation that needs a value. A node of release 0.14 can check that only with a vote. Both forms have the
 * same idempotency key, so the operation counts once.
 */
export async function writeIfExists(write: Write, options: WriteOptions, support: GuardSupport): Promise<WriteResult> {
  if (options.ifMatch && options.ifMatch !== ETAG_NO_VALUE) return write(options);
  const withVote = { ...options, ifMatch: '*' };
  if (options.keepalive && !support.isKnown) return write(withVote); // a page that is closing has only one attempt
  const started = Date.now();
  try {
    const result = await write(options, { ifGone: 'refuse' });
    support.isKnown = true;
    return result;
  } catch (error) {
    support.isKnown = false;
    if (isUnknownToNode(error)) return write(withVote);
    if (!(error instanceof UndecidedError) || !isUnknownToNode(error.cause)) throw error;
    // Another node may have stored an earlier attempt, which a vote cannot rule out.
    return write({ ...withVote, firstAttempt: options.firstAttempt ?? started }).catch((failure) => {
      throw failure.maybeStored ? failure : new UndecidedError(failure, error.retry);
    });
  }
}
