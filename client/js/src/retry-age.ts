// Nodes remember the attempts of a write for a limited time. A retry states its age, so that a node can refuse
// one that it might no longer recognize. Ages use the wall clock, which also runs while a device sleeps.
import { DynamoError } from './errors.js';

/**
 * The age from which the refusal of an undecided write is final. Before that, the first attempt may still be
 * running, and the next retry may find it.
 */
const FINAL_REFUSAL_AGE_MS = 60000;

/** Converts the option `firstAttempt` to milliseconds since 1970. */
export function parseFirstAttempt(time: Date | number | undefined): number | undefined {
  if (time == null) return undefined;
  const ms = time instanceof Date ? time.getTime() : time;
  if (!Number.isFinite(ms)) throw new TypeError(`firstAttempt must be a Date or a result of Date.now(), not ${time}`);
  return ms;
}

/** Returns the headers for an attempt that starts now. */
export function withRetryAge(headers: Headers, firstAttempt: number | undefined): Headers {
  if (firstAttempt === undefined) return headers;
  const seconds = Math.max(Math.floor((Date.now() - firstAttempt) / 1000), 0);
  const aged = new Headers(headers);
  aged.set('x-dynamo-retry-age', `${seconds}`);
  return aged;
}

/** Reports whether a node has refused the request itself, and not its token or its timing. */
export function refusesRequest({ code, status }: DynamoError): boolean {
  return code !== 'bad_response' && status >= 400 && status < 500 && ![401, 403, 408, 429].includes(status);
}

/**
 * Returns the final error for a write that no further retry can decide. `isUndecided` is true if an earlier
 * call has ended with an UndecidedError.
 */
export function asTooLate(
  error: DynamoError,
  firstAttempt: number | undefined,
  isUndecided: boolean,
): DynamoError | undefined {
  if (error.code === 'retry_too_late') return error;
  if (firstAttempt === undefined) return undefined;
  const hasExpired = error.code === 'bad_context';
  const staysRefused = isUndecided && refusesRequest(error) && Date.now() - firstAttempt >= FINAL_REFUSAL_AGE_MS;
  if (!hasExpired && !staysRefused) return undefined;
  const detail = `an earlier attempt may have been stored, so read the key; the retry was refused with ${error.message}`;
  return new DynamoError('retry_too_late', detail, 409, true, error.requestId);
}
