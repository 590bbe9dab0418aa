// A store for express-session. Its keyspace needs the resolver merge.js.
import session from 'express-session';

/**
 * @import { Client, DynamoError } from 'dynamo-client'
 * @import { SessionData, Store } from 'express-session'
 * @typedef {{ context?: string, expires?: Date }} Version
 */

/** The lifetime of a session whose cookie has no maxAge. */
const DEFAULT_LIFETIME_MS = 24 * 60 * 60 * 1000;
/** A renewal is a write, so it is skipped if it would move the deadline by less than this share of the lifetime. */
const RENEWAL_SHARE = 0.05;

export class DynamoStore extends session.Store {
  #client;
  #keyspace;
  /**
   * The last read or write of each request's session object. Its context tells the nodes what that request has seen.
   * @type {WeakMap<SessionData, Version | Promise<Version> | undefined>}
   */
  #versions = new WeakMap();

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
    this.#read(id).then((data) => done(null, data), done);
  }

  /** @type {Store['createSession']} */
  createSession(request, data) {
    const copy = super.createSession(request, data);
    this.#versions.set(copy, this.#versions.get(data));
    return copy;
  }

  /** @type {Store['set']} */
  set(id, data, done = () => {}) {
    this.#save(id, data).then(() => done(), done);
  }

  /** @type {Store['set']} */
  touch(id, data, done = () => {}) {
    this.#renew(id, data).then(() => done(), done);
  }

  /** @type {Store['destroy']} */
  destroy(id, done = () => {}) {
    this.#client
      .delete(this.#keyspace, id, { ifMatch: '*' })
      .catch(ignoreEnded)
      .then(() => done(), done);
  }

  /** @type {(id: string) => Promise<SessionData | null>} */
  async #read(id) {
    // An ordinary read could miss a logout on the other side of a network partition.
    const value = await this.#client.get(this.#keyspace, id, { sloppy: false });
    const data = value.found ? JSON.parse(value.text()) : null;
    // A delete without a condition leaves the fields that a parallel request has added, but not the cookie.
    if (!data?.cookie) return null;
    this.#versions.set(data, value);
    return data;
  }

  /** @type {(id: string, data: SessionData) => Promise<void>} */
  async #renew(id, data) {
    const version = await this.#versions.get(data);
    const leftMs = (version?.expires?.getTime() ?? 0) - Date.now();
    if (Math.abs(leftMs / lifetimeMs(data) - 1) > RENEWAL_SHARE) await this.#save(id, data);
  }

  /** @type {(id: string, data: SessionData) => Promise<Version>} */
  #save(id, data) {
    // If a request saves twice, its second write needs the context of the first.
    const saved = Promise.resolve(this.#versions.get(data)).then((version) => this.#write(id, data, version));
    this.#versions.set(data, saved);
    return saved;
  }

  /** @type {(id: string, data: SessionData, version?: Version) => Promise<Version>} */
  async #write(id, data, version) {
    const body = JSON.stringify(data);
    const options = { contentType: 'application/json', ttlSeconds: lifetimeMs(data) / 1000 };
    if (!version) return this.#client.create(this.#keyspace, id, body, options);

    // Without the condition, a slow request would bring the session back after a logout.
    const change = { ...options, context: version.context, ifMatch: '*' };
    const written = await this.#client.put(this.#keyspace, id, body, change).catch(ignoreEnded);
    return written ?? version;
  }
}

/**
 * The result is positive, because a TTL of 0 means "never expires", and nodes refuse a negative one.
 * @type {(data: SessionData) => number}
 */
function lifetimeMs({ cookie }) {
  if (!cookie.expires) return DEFAULT_LIFETIME_MS;
  return Math.max(new Date(cookie.expires).getTime() - Date.now(), 1);
}

/**
 * Rethrows an error unless it means that the session has ended.
 * @type {(error: DynamoError) => undefined}
 */
function ignoreEnded(error) {
  if (error.code !== 'precondition_failed') throw error;
}
