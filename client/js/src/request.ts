import type { Body } from './encoding.js';
import type { AttemptLog } from './notice.js';
import type { Marks } from './value.js';

/** Decides what silence means for a batch with writes. */
export interface BatchTraits {
  /** A node usually answers as soon as for a single write. */
  isSmall: boolean;
  /** Allows a repetition while an earlier attempt may still run, by the rule for single writes. */
  mayOverlap: boolean;
  /** All its writes already count as possibly stored. */
  isUndecided: boolean;
}

export interface Request {
  method: string;
  target: string;
  headers: Headers;
  body?: Uint8Array<ArrayBuffer>;
  /** Allows another attempt after one that may have been stored. */
  idempotent: boolean;
  /** Marks a request that changes nothing, although it is not a GET. */
  readOnly?: boolean;
  keepalive?: boolean;
  signal?: AbortSignal;
  /** The time, as of `performance.now()`, that replaces the end of `retryTimeoutMs`. */
  deadline?: number;
  /** The marks that the result of a write takes over from an earlier request. */
  inherited?: Marks;
  /** Marks a conditional write that the caller can also send without its condition. */
  hasAlternative?: boolean;
  /** The time, as of `Date.now()`, of the first attempt that may have been stored. */
  firstAttempt?: number;
  batch?: BatchTraits;
  /** Is called with each wait in the client's queue that has moved the deadline. */
  onWait?(ms: number): void;
  /** Has the earlier attempts of the call. */
  attempts?: AttemptLog;
}

/** The optional parts of a batch or an administrative request. */
export interface Call
  extends Pick<Request, 'readOnly' | 'signal' | 'deadline' | 'firstAttempt' | 'batch' | 'onWait' | 'attempts'> {
  headers?: Record<string, string | undefined>;
  body?: Body;
}

export const isWrite = ({ method, readOnly }: Request): boolean => method !== 'GET' && !readOnly;
export const isConditional = ({ headers }: Request): boolean => headers.has('if-match') || headers.has('if-none-match');
export const isLongPoll = ({ target }: Request): boolean => /[?&]wait=/.test(target);
export const keyspaceOf = ({ target }: Request): string => target.split('/')[3] ?? '';
