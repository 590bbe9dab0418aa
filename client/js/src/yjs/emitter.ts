type Listener = (...args: never[]) => void;

/** Has the event methods that code written for y-websocket and y-protocols calls. */
export class Emitter<Events extends Record<keyof Events, Listener>> {
  /** For each event, its listeners and whether they run only once. */
  readonly #listeners = new Map<keyof Events, Map<Listener, boolean>>();

  on<Name extends keyof Events>(name: Name, listener: Events[Name]): void {
    this.#add(name, listener, false);
  }

  once<Name extends keyof Events>(name: Name, listener: Events[Name]): void {
    this.#add(name, listener, true);
  }

  off<Name extends keyof Events>(name: Name, listener: Events[Name]): void {
    this.#listeners.get(name)?.delete(listener);
  }

  /** Calls the listeners of an event. An exception is logged, and does not affect the other listeners. */
  emit<Name extends keyof Events>(name: Name, args: Parameters<Events[Name]>): void {
    for (const [listener, once] of [...(this.#listeners.get(name) ?? [])]) {
      if (once) this.#listeners.get(name)?.delete(listener);
      logExceptions(`a listener of "${String(name)}"`, () => listener(...args));
    }
  }

  /** Removes all listeners. */
  destroy(): void {
    this.#listeners.clear();
  }

  #add(name: keyof Events, listener: Listener, once: boolean): void {
    const listeners = this.#listeners.get(name) ?? new Map();
    this.#listeners.set(name, listeners.set(listener, once));
  }
}

/** Runs code of the application, whose exceptions must not stop the provider. */
export function logExceptions(source: string, run: () => void): void {
  try {
    run();
  } catch (error) {
    console.error(`dynamo-client/yjs: ${source} has thrown an exception:`, error);
  }
}
