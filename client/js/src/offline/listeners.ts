/** The subscribers of a document or a collection. */
export class Listeners {
  readonly #all = new Set<() => void>();
  /** The number of changes since the latest microtask. */
  #changes = 0;

  /** Returns the function that removes the listener. */
  add(listener: () => void): () => void {
    const subscription = () => listener();
    this.#all.add(subscription);
    return () => void this.#all.delete(subscription);
  }

  /**
   * The first change calls the listeners at once, which a controlled input needs. Those that follow before the next
   * microtask share one call, because a listener may take time for each document.
   */
  notify(): void {
    if (this.#all.size === 0 || this.#changes++ > 0) return;
    queueMicrotask(() => {
      const hasMore = this.#changes > 1;
      this.#changes = 0;
      if (hasMore) this.notify();
    });
    for (const listener of [...this.#all]) {
      try {
        listener();
      } catch (exception) {
        console.error('dynamo-client/offline: a listener has thrown an exception:', exception);
      }
    }
  }
}
