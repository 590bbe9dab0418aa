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
  readonly #waiting: ((name: Name) => void)[] = [];

  /** Waits for a free name. Call `release` afterwards, with true if the operation may still take effect. */
  async acquire(): Promise<{ idempotencyKey: string; release: (retire: boolean) => void }> {
    const name = this.#free.pop() ?? (await new Promise<Name>((resolve) => this.#waiting.push(resolve)));
    name.count++;
    const release = (retire: boolean) => {
      const next = retire ? newName() : name;
      const waiter = this.#waiting.shift();
      if (waiter) waiter(next);
      else this.#free.push(next);
    };
    return { idempotencyKey: `${name.text}/${name.count}`, release };
  }
}
