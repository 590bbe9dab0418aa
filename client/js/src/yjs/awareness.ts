import type * as Y from 'yjs';
import { Emitter } from './emitter.js';

/** The cursor, name or other presence data of one client. It must be convertible to JSON. */
// biome-ignore lint/suspicious/noExplicitAny: editor bindings expect the type that y-protocols declares
export type AwarenessState = Record<string, any>;

/** The client IDs whose states an event concerns. */
export interface AwarenessChanges {
  added: number[];
  updated: number[];
  removed: number[];
}

export interface AwarenessEvents {
  /** A state was added or removed, or has other content. */
  change: (changes: AwarenessChanges, origin: unknown) => void;
  /** Like "change", but also for a state that was renewed with the same content. */
  update: (changes: AwarenessChanges, origin: unknown) => void;
  destroy: () => void;
}

/** The public members that this class and the Awareness of y-protocols have in common. */
export type AwarenessLike = Pick<Awareness, keyof Awareness>;

/**
 * The states of the clients that have a document open. It has the members of the class of the same name
 * in y-protocols, so that editor bindings accept it. Importing that class instead would break programs
 * that have installed only yjs.
 */
export class Awareness extends Emitter<AwarenessEvents> {
  readonly clientID: number;
  readonly states = new Map<number, AwarenessState>();
  /** For each client, the number of its latest state, and the local time at which that arrived. */
  readonly meta = new Map<number, { clock: number; lastUpdated: number }>();

  constructor(readonly doc: Y.Doc) {
    super();
    this.clientID = doc.clientID;
    this.setLocalState({});
    doc.on('destroy', () => this.destroy());
  }

  getStates(): Map<number, AwarenessState> {
    return this.states;
  }

  getLocalState(): AwarenessState | null {
    return this.states.get(this.clientID) ?? null;
  }

  /** Replaces the state of this client. With null, the others no longer see it. */
  setLocalState(state: AwarenessState | null): void {
    const clock = (this.meta.get(this.clientID)?.clock ?? -1) + 1;
    setState(this, this.clientID, clock, state, 'local');
  }

  setLocalStateField(field: string, value: unknown): void {
    const state = this.getLocalState();
    if (state) this.setLocalState({ ...state, [field]: value });
  }

  override destroy(): void {
    this.emit('destroy', []);
    this.setLocalState(null);
    super.destroy();
  }
}

/** Sets the state of one client, or removes it if `state` is null, and tells the listeners. */
export function setState(
  awareness: AwarenessLike,
  clientID: number,
  clock: number,
  state: AwarenessState | null,
  origin: unknown,
): void {
  const previous = awareness.states.get(clientID) ?? null;
  awareness.meta.set(clientID, { clock, lastUpdated: Date.now() });
  if (!state && !previous) return;

  const changes: AwarenessChanges = { added: [], updated: [], removed: [] };
  if (state) {
    awareness.states.set(clientID, state);
    (previous ? changes.updated : changes.added).push(clientID);
  } else {
    awareness.states.delete(clientID);
    changes.removed.push(clientID);
  }
  if (JSON.stringify(state) !== JSON.stringify(previous)) awareness.emit('change', [changes, origin]);
  awareness.emit('update', [changes, origin]);
}
