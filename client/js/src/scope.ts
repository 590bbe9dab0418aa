/** The reason with which the client aborts its own requests. */
export class Abandoned extends Error {
  override name = 'AbortError';
}

/** Without a reason, each abort would create an exception with a stack trace. */
const CLOSED = new Abandoned('This operation was aborted');

/** A part of a call, whose signal is also aborted with that of its parent. The caller must close it. */
export class Scope {
  readonly #controller = new AbortController();
  readonly signal = this.#controller.signal;
  readonly #parent?: AbortSignal;
  readonly #onAbort = () => this.close();

  constructor(parent?: AbortSignal) {
    this.#parent = parent;
    // Every call has scopes, and the option `signal` of addEventListener is slow in Node.js.
    parent?.addEventListener('abort', this.#onAbort);
    if (parent?.aborted) this.close();
  }

  close(reason: Abandoned = CLOSED): void {
    this.#parent?.removeEventListener('abort', this.#onAbort);
    this.#controller.abort(reason);
  }
}
