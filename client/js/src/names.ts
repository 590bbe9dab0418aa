/** A key remembers 256 names, and cannot recognize a retry after it has forgotten the name. */
const MAX_NAMES = 64;

interface Name {
  text: string;
  count: number;
}

function newName(): Name {
  return { text: Array.from(crypto.getRandomValues(new Uint32Array(3)), (n) => n.toString(36)).join('-'), count: 0 };
}

/** Issues idempotency keys of the form NAME/NUMBER. Each name has at most one operation in flight. */
export class NamePool {
  readonly #free = Array.from({ length: MAX_NAMES }, newName);
  readonly #waiting = new Set<(name: Name) => void>();

  /** Waits for a free name. Call `release` afterwards, with true if the operation may still take effect. */
  async acquire(signal?: AbortSignal): Promise<{ idempotencyKey: string; release: (retire: boolean) => void }> {
    const name = this.#free.pop() ?? (await this.#wait(signal));
    name.count++;
    const release = (retire: boolean) => {
      const next = retire ? newName() : name;
      const [waiter] = this.#waiting;
      if (waiter) waiter(next);
      else this.#free.push(next);
    };
    return { idempotencyKey: `${name.text}/${name.count}`, release };
  }

  #wait(signal?: AbortSignal): Promise<Name> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const onAbort = () => {
        this.#waiting.delete(waiter);
        reject(signal?.reason);
      };
      const waiter = (name: Name) => {
        this.#waiting.delete(waiter);
        signal?.removeEventListener('abort', onAbort);
        resolve(name);
      };
      this.#waiting.add(waiter);
      signal?.addEventListener('abort', onAbort, { once: true });
    });
  }
}
