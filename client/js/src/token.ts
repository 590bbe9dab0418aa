import { DynamoError } from './errors.js';

/** Returns a new bearer token, for example from the application's server. */
export type TokenFunction = () => string | Promise<string>;

function unavailable(cause: unknown): DynamoError {
  const detail = `failed to get a token: ${cause instanceof Error ? cause.message : cause}`;
  return Object.assign(new DynamoError('token_unavailable', detail), { cause });
}

/** Waits for a token that other requests may be waiting for too, until the signal of this one aborts. */
function untilAborted(token: Promise<string>, signal?: AbortSignal): Promise<string> {
  if (!signal) return token;
  return new Promise((resolve, reject) => {
    const abort = () => reject(unavailable(signal.reason));
    signal.addEventListener('abort', abort);
    if (signal.aborted) abort();
    token.then(resolve, reject).finally(() => signal.removeEventListener('abort', abort));
  });
}

/** Keeps the latest result of a token function. */
export class TokenSource {
  readonly #fetchToken: TokenFunction;
  readonly #timeoutMs: number;
  #current?: Promise<string>;

  constructor(fetchToken: TokenFunction, timeoutMs: number) {
    this.#fetchToken = fetchToken;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Calls `send` with the current token, and after a 401 once more with a new one. That is safe for any
   * request, because a node checks the token first. Requests with the same refused token share the new one.
   */
  async use<T>(send: (token: string) => Promise<T>, signal?: AbortSignal): Promise<T> {
    const token = this.#get();
    try {
      return await send(await untilAborted(token, signal));
    } catch (error) {
      if (!(error instanceof DynamoError) || error.status !== 401) throw error;
    }
    if (this.#current === token) this.#current = undefined;
    return send(await untilAborted(this.#get(), signal));
  }

  #get(): Promise<string> {
    this.#current ??= this.#fetch().catch((error) => {
      this.#current = undefined;
      throw unavailable(error);
    });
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
