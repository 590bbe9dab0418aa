// A store for express-session. Its keyspace needs the merge rules in rules.yaml.
import session from 'express-session';

/**
 * @import { Client, DynamoError, UndecidedError, Value } from 'dynamo-client'
 * @import { SessionData, Store } from 'express-session'
 * @typedef {{ context?: string, expires?: Date }} Version
 * @typedef {object} State What the store knows about one session object.
 * @property {string} id
 * @property {boolean} isGenerated express-session has made the object for this ID.
 * @property {Version} [version] The last read or write. Its context tells the nodes what the object has seen.
 * @property {UndecidedError} [undecided] The error of a later write that may be stored.
 * @property {Promise<unknown>} [saving] The last save or renewal, which the next one waits for.
 */

/** The lifetime of a session whose cookie has no maxAge. */
const DEFAULT_LIFETIME_MS = 24 * 60 * 60 * 1000;
/** A renewal is a write, so it is skipped if it would move the deadline by less than this share of the lifetime. */
const RENEWAL_SHARE = 0.05;

export class DynamoStore extends session.Store {
  #client;
  #keyspace;
  /** @type {WeakMap<SessionData, State>} */
  #states = new WeakMap();
  /**
   * The end of the saves and renewals that are in progress, by session ID.
   * @type {Map<string, Promise<unknown>>}
   */
  #pending = new Map();

  /**
   * @param {Client} client
   * @param {string} keyspace
   */
  constructor(client, keyspace) {
    super();
    this.#client = client;
    this.#keyspace = keyspace;
  }

  /** @type {Store['get']} */
  get(id, done) {
    this.#load(id).then((data) => done(null, data), done);
  }

  /** @type {Store['createSession']} */
  createSession(request, data) {
    const copy = super.createSession(request, data);
    const state = this.#states.get(data);
    if (state) this.#states.set(copy, state);
    return copy;
  }

  /** @type {Store['set']} */
  set(id, data, done = () => {}) {
    this.#enqueue(id, data, (state, copy) => this.#save(state, copy)).then(() => done(), done);
  }

  /** @type {Store['set']} */
  touch(id, data, done = () => {}) {
    this.#enqueue(id, data, (state, copy) => this.#renew(state, copy)).then(() => done(), done);
  }

  /** @type {Store['destroy']} */
  destroy(id, done = () => {}) {
    // If the delete overtook the first save of a session, it would find nothing, and the session would stay.
    Promise.resolve(this.#pending.get(id))
      .then(() => this.#client.delete(this.#keyspace, id, { ifMatch: '*' }))
      .catch(ignoreFailedCondition)
      .then(() => done(), done);
  }

  /** @type {(id: string) => Promise<Value>} */
  #read(id) {
    // An ordinary read could miss a logout on the other side of a network partition.
    return this.#client.get(this.#keyspace, id, { sloppy: false });
  }

  /** @type {(id: string) => Promise<SessionData | null>} */
  async #load(id) {
    const version = await this.#read(id);
    const data = decode(version);
    if (data) this.#states.set(data, { id, version, isGenerated: false });
    return data;
  }

  /** @type {(id: string, data: SessionData) => State} */
  #stateOf(id, data) {
    const known = this.#states.get(data);
    const state = known?.id === id ? known : { id, isGenerated: data instanceof session.Session && data.id === id };
    this.#states.set(data, state);
    return state;
  }

  /**
   * Runs write with a copy of the session as it is now. If an object is saved twice, its second write needs the context
   * of the first, and so waits for it.
   * @type {(id: string, data: SessionData, write: (state: State, copy: SessionData) => Promise<void>) => Promise<void>}
   */
  async #enqueue(id, data, write) {
    const copy = JSON.parse(JSON.stringify(data));
    const state = this.#stateOf(id, data);
    const written = Promise.resolve(state.saving).then(() => write(state, copy));
    // A WebSocket keeps its session object, so one failure must not fail its later saves.
    state.saving = written.catch(() => {});
    const pending = Promise.all([this.#pending.get(id), state.saving]).then(() => {
      if (this.#pending.get(id) === pending) this.#pending.delete(id);
    });
    this.#pending.set(id, pending);
    return written;
  }

  /** @type {(state: State, data: SessionData) => Promise<void>} */
  async #renew(state, data) {
    if (!state.version) {
      // This object was not read from the store, so only its cookie counts.
      const stored = await this.#load(state.id);
      if (stored) await this.#renew(this.#stateOf(state.id, stored), { ...stored, cookie: data.cookie });
      return;
    }
    const leftMs = (state.version.expires?.getTime() ?? 0) - Date.now();
    if (Math.abs(leftMs / lifetimeMs(data) - 1) > RENEWAL_SHARE) await this.#save(state, data);
  }

  /** @type {(state: State, data: SessionData) => Promise<void>} */
  async #save(state, data) {
    await this.#finishUndecided(state);
    await record(state, this.#write(state, data));
  }

  /**
   * If an undecided write was stored, only its response has the context for the next one.
   * @type {(state: State) => Promise<void>}
   */
  async #finishUndecided(state) {
    if (!state.undecided) return;
    await record(state, state.undecided.retry()).catch((error) => {
      if (state.undecided) throw error;
    });
  }

  /** @type {(state: State, data: SessionData) => Promise<Version | undefined>} */
  async #write({ id, version, isGenerated }, data) {
    const body = encode(data);
    const options = { contentType: 'application/json', ttlSeconds: lifetimeMs(data) / 1000 };
    const create = () => this.#client.create(this.#keyspace, id, body, options).catch(ignoreFailedCondition);
    // Without the condition, a slow request would bring the session back after a logout.
    const change = (/** @type {Version} */ { context }) =>
      this.#client.put(this.#keyspace, id, body, { ...options, context, ifMatch: '*' }).catch(ignoreFailedCondition);
    const replace = (/** @type {Value} */ stored) => (decode(stored) ? change(stored) : undefined);

    if (version) {
      return change(version).catch(async (/** @type {DynamoError} */ error) => {
        if (error.code !== 'stale_context') throw error;
        return replace(await this.#read(id)); // the object has not been saved for a day
      });
    }
    // A generated session is new. Any other object may be a copy of one that has ended.
    if (!isGenerated) {
      const stored = await this.#read(id);
      if (stored.found || stored.deleted) return replace(stored);
    }
    return (await create()) ?? replace(await this.#read(id));
  }
}

/**
 * Stores the outcome of a write in state. A write without a version has found that the session has ended.
 * @type {(state: State, write: Promise<Version | undefined>) => Promise<void>}
 */
async function record(state, write) {
  state.undecided = undefined;
  try {
    state.version = (await write) ?? state.version;
  } catch (error) {
    const failure = /** @type {UndecidedError} */ (error);
    if (failure.code === 'undecided') state.undecided = failure;
    throw error;
  }
}

/**
 * A delete without a condition leaves the fields that a parallel request has changed, such as cookie.expires. So every
 * stored session has cookie.path, which requests do not change, and a value without it is what a delete has left.
 * @type {(data: SessionData) => string}
 */
function encode(data) {
  return JSON.stringify({ ...data, cookie: { path: null, ...data.cookie } });
}

/**
 * Returns the session in a value, or null if it has ended.
 * @type {(value: Value) => SessionData | null}
 */
function decode(value) {
  if (!value.found || value.siblings.some((sibling) => sibling.deleted)) return null;
  // If the merge has failed, the newest write wins, as in other stores. The next save replaces all siblings.
  const [newest] = [...value.siblings].sort((a, b) => b.time.getTime() - a.time.getTime());
  const data = JSON.parse(new TextDecoder().decode(newest?.bytes ?? value.bytes()));
  if (data?.cookie?.path === undefined) return null;
  if (data.cookie.path === null) delete data.cookie.path;
  return data;
}

/**
 * A save renews the whole maxAge, also before express-session has touched the cookie. With the time that is left, its
 * deadline could be a little earlier than the one that it has read, and would then undo a parallel "remember me".
 * The result is positive, because a TTL of 0 means "never expires", and nodes refuse a negative one.
 * @type {(data: SessionData) => number}
 */
function lifetimeMs({ cookie }) {
  if (!cookie?.expires) return DEFAULT_LIFETIME_MS;
  return Math.max(new Date(cookie.expires).getTime() - Date.now(), cookie.originalMaxAge ?? 0, 1);
}

/** @type {(error: DynamoError) => undefined} */
function ignoreFailedCondition(error) {
  if (error.code !== 'precondition_failed') throw error;
}
