import { DynamoError } from './errors.js';
import type { Signal } from './scope.js';

/** A 403 renews the token at most this often, because a new token rarely has more grants. */
const FORBIDDEN_RENEWAL_INTERVAL_MS = 1000;

/** Returns the current user's bearer token. By default it is called up to once a second, so give it a cache. */
export type TokenFunction = () => string | Promise<string>;

function unavailable(cause: unknown): DynamoError {
  const detail = `failed to get a token: ${cause instanceof Error ? cause.message : cause}`;
  return Object.assign(new DynamoError('token_unavailable', detail), { cause });
}

/** Waits for a token that other requests may be waiting for too, until the signal of this one aborts. */
function untilAborted(token: Promise<string>, signal?: Signal): Promise<string> {
  if (!signal) return token;
  return new Promise((resolve, reject) => {
    const abort = () => reject(unavailable(signal.reason));
    signal.addEventListener('abort', abort);
    if (signal.aborted) abort();
    token.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

/** Uses the wall clock, because `performance.now()` can stand still while a device sleeps. */
function isWithin(ms: number, since: number): boolean {
  return Math.abs(Date.now() - since) < ms;
}

/** Shares the latest result of a token function between requests. */
export class TokenSource {
  readonly #fetchToken: TokenFunction;
  readonly #timeoutMs: number;
  readonly #maxAgeMs: number;
  #current?: Promise<string>;
  /** When `#current` was fulfilled. It is undefined until then. */
  #receivedAt?: number;
  #renewedAfterForbiddenAt = -Infinity;

  constructor(fetchToken: TokenFunction, timeoutMs: number, maxAgeMs: number) {
    this.#fetchToken = fetchToken;
    this.#timeoutMs = timeoutMs;
    this.#maxAgeMs = maxAgeMs;
  }

  /**
   * Calls `send` with the current token, and after a 401 or 403 once more with a new one. That is safe for
   * any request, because a node checks the token first. Requests with the same refused token share the new one.
   */
  async use<T>(send: (token: string) => Promise<T>, signal?: Signal): Promise<T> {
    const token = this.#get();
    try {
      return await send(await untilAborted(token, signal));
    } catch (error) {
      if (!(error instanceof DynamoError) || !this.#shouldRenew(error, token)) throw error;
    }
    if (this.#current === token) this.#current = undefined;
    return send(await untilAborted(this.#get(), signal));
  }

  #shouldRenew({ status }: DynamoError, refused: Promise<string>): boolean {
    if (status !== 403) return status === 401;
    if (this.#current !== refused) return true;
    if (isWithin(FORBIDDEN_RENEWAL_INTERVAL_MS, this.#renewedAfterForbiddenAt)) return false;
    this.#renewedAfterForbiddenAt = Date.now();
    return true;
  }

  #get(): Promise<string> {
    const isFresh = this.#receivedAt === undefined || isWithin(this.#maxAgeMs, this.#receivedAt);
    if (this.#current && isFresh) return this.#current;
    this.#receivedAt = undefined;
    this.#current = this.#fetch().then(
      (token) => {
        this.#receivedAt = Date.now();
        return token;
      },
      (error) => {
        this.#current = undefined;
        throw unavailable(error);
      },
    );
    return this.#current;
  }

  /** The time is limited, because a call that never ends would block all later requests. */
  async #fetch(): Promise<string> {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const timeout = new Promise<never>((_, reject) => {
      timer = setTimeout(() => reject(new Error(`no result in ${this.#timeoutMs} ms`)), this.#timeoutMs);
    });
    try {
      const token: unknown = await Promise.race([this.#fetchToken.call(undefined), timeout]);
      if (typeof token !== 'string' || !/^[ -~]+$/.test(token.trim())) {
        throw new TypeError('the token function must return a string of printable ASCII characters');
      }
      return token.trim();
    } finally {
      clearTimeout(timer);
    }
  }
}
