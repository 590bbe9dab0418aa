import { randomKey } from '../idempotency.js';
import type { LocalCopy } from './local-copy.js';
import { addDraft, type Draft, localValue, unsentEdits } from './state.js';

interface Pending extends Draft {
  callers: { resolve(): void; reject(reason: unknown): void }[];
}

/** The edits that a tab shows before it has stored them. Those that arrive during a transaction share the next. */
export class Drafts {
  /** Is called when the drafts of these documents have changed, other than by being stored. */
  onChange = (_ids: string[]): void => {};
  readonly #copy: LocalCopy;
  readonly #storing = new Map<string, Pending>();
  readonly #queued = new Map<string, Pending>();
  #work?: Promise<void>;
  // Idempotency keys have the form NAME/NUMBER, of which a key remembers many more. The name is not stored, because
  // a duplicate of the storage would give its numbers to other changes.
  readonly #name = randomKey();
  #changes = 0;

  constructor(copy: LocalCopy) {
    this.#copy = copy;
  }

  get isEmpty(): boolean {
    return this.#storing.size + this.#queued.size === 0;
  }

  /** Returns the JSON text of a document after all edits, or null if it does not exist. */
  value(id: string): string | null {
    const draft = this.#queued.get(id) ?? this.#storing.get(id);
    return draft ? draft.value : localValue(this.#copy.state(id));
  }

  unsent(id: string): number {
    const drafted = (this.#queued.get(id)?.edits ?? 0) + (this.#storing.get(id)?.edits ?? 0);
    return drafted + unsentEdits(this.#copy.state(id));
  }

  /** Adds an edit from the present value to `value`, and resolves when the device has stored it. */
  add(id: string, value: string | null): Promise<void> {
    const origin = this.#storing.get(id)?.origin ?? this.#copy.state(id);
    const draft = this.#queued.get(id) ?? { origin, empty: this.#copy.empty, value, edits: 0, callers: [] };
    this.#queued.set(id, Object.assign(draft, { value, edits: draft.edits + 1 }));
    const stored = this.stored(id);
    this.#work ??= Promise.resolve().then(() => this.#storeAll());
    this.onChange([id]);
    return stored;
  }

  /** Resolves when the device has stored the present value of a document. */
  stored(id: string): Promise<void> {
    const draft = this.#queued.get(id) ?? this.#storing.get(id);
    return draft ? new Promise((resolve, reject) => draft.callers.push({ resolve, reject })) : Promise.resolve();
  }

  /** Resolves when all edits so far have been stored, or have failed. */
  async settled(): Promise<void> {
    await this.#work;
  }

  async #storeAll(): Promise<void> {
    while (this.#queued.size > 0) {
      for (const [id, draft] of this.#queued) {
        this.#storing.set(id, draft);
        this.#queued.delete(id);
        if (!this.#copy.isAtomic) break; // an edit that fails must not be stored
      }
      const ids = [...this.#storing.keys()];
      const nextKey = () => `${this.#name}/${++this.#changes}`;
      await this.#copy
        .commit(
          ids,
          (state, id) => addDraft(state, this.#storing.get(id) as Draft, nextKey),
          () => this.#succeed(),
        )
        .catch((error) => this.#fail(ids, error));
    }
    this.#work = undefined;
  }

  #succeed(): void {
    for (const [id, { value, callers }] of this.#storing) {
      const [next, state] = [this.#queued.get(id), this.#copy.state(id)];
      // A draft that went to `refused` is not in the state. The next one keeps its origin, and so follows it there.
      if (next && localValue(state) === value) next.origin = state;
      for (const { resolve } of callers) resolve();
    }
    this.#storing.clear();
  }

  /** The later edits of these documents fail too, because their values include the ones that have failed. */
  #fail(ids: string[], error: unknown): void {
    for (const drafts of [this.#storing, this.#queued]) {
      for (const id of ids) {
        for (const { reject } of drafts.get(id)?.callers ?? []) reject(error);
        drafts.delete(id);
      }
    }
    this.onChange(ids);
  }
}
