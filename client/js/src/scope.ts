/** The reason with which the client aborts its own requests. */
export class Abandoned extends Error {
  override name = 'AbortError';
}

/** Without a reason, each abort would create an exception with a stack trace. */
const CLOSED = new Abandoned('This operation was aborted');

/** An AbortSignal or a Scope. */
export interface Signal {
  readonly aborted: boolean;
  readonly reason: unknown;
  addEventListener(type: 'abort', listener: () => void): void;
  removeEventListener(type: 'abort', listener: () => void): void;
}

/**
 * A part of a call, which also ends with its parent. The caller must close it.
 *
 * Every call has scopes, and in Node.js an AbortSignal is slow to create and to abort. So a scope has its own listeners.
 */
export class Scope implements Signal {
  aborted = false;
  reason: Abandoned | undefined;
  #controller?: AbortController;
  readonly #listeners = new Set<() => void>();
  readonly #parent?: Signal;
  readonly #onAbort = () => this.close();

  constructor(parent?: Signal) {
    this.#parent = parent;
    parent?.addEventListener('abort', this.#onAbort);
    if (parent?.aborted) this.close();
  }

  /** Is aborted when the scope ends. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.aborted) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  addEventListener(_: 'abort', listener: () => void): void {
    this.#listeners.add(listener);
  }

  removeEventListener(_: 'abort', listener: () => void): void {
    this.#listeners.delete(listener);
  }

  close(reason: Abandoned = CLOSED): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    this.#parent?.removeEventListener('abort', this.#onAbort);
    this.#controller?.abort(reason);
    for (const listener of this.#listeners) listener();
  }
}
