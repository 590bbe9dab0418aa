/** @import { User } from 'oidc-client-ts' */
import { Client, DynamoError } from 'dynamo-client';
import { UserManager, WebStorageStateStore } from 'oidc-client-ts';

/** @typedef {{ endpoints: string[], keyspaces: string[], issuer?: string }} Config */
/**
 * @typedef {object} Session
 * @property {Client} client
 * @property {string[]} keyspaces
 * @property {string} [user]
 * @property {(error: unknown) => void} noteError renews the token if the error says that the nodes refuse it
 */

/**
 * Waits until a user has signed in, and returns a client with that user's tokens. If the cluster has no
 * issuer, there is no login and no user. The page must have the elements that `showAccount` names.
 * @param {() => Promise<void> | undefined} [beforeSignOut] runs while the user still has a token
 * @returns {Promise<Session>}
 */
export async function startSession(beforeSignOut) {
  /** @type {Config} */
  const { endpoints, keyspaces, issuer } = await (await fetch('config.json')).json();
  const options = { endpoints, timeoutMs: 15000, retryTimeoutMs: 0 }; // the pages show errors, and retry by themselves
  if (!issuer) return { client: new Client(options), keyspaces, noteError() {} };

  const login = new UserManager({
    authority: issuer,
    client_id: 'page',
    redirect_uri: `${location.origin}/`,
    prompt: 'login',
    automaticSilentRenew: false,
    userStore: new WebStorageStateStore({ store: localStorage }), // all tabs share one login
  });
  if (new URLSearchParams(location.search).has('state')) await finishSignIn(login);
  const user = (await login.getUser())?.profile.sub;
  addEventListener('storage', async () => {
    if ((await login.getUser())?.profile.sub !== user) location.reload(); // another tab has signed in or out
  });
  showAccount(login, user, beforeSignOut);
  if (!user) return new Promise(() => {}); // signing in loads the page again
  const tokens = new Tokens(login, user);
  const client = new Client({ ...options, token: () => tokens.get() });
  return { client, keyspaces, user, noteError: (error) => tokens.noteError(error) };
}

/** Handles the redirect from the login, and restores the address from before it. @param {UserManager} login */
async function finishSignIn(login) {
  const signedIn = await login.signinRedirectCallback().catch(showSignInError);
  history.replaceState(null, '', `/${signedIn?.state ?? ''}`);
}

/** The tokens of one user. The client asks up to once a second, so they come from the login's cache. */
class Tokens {
  #last = '';
  #refused = '';

  /** @param {UserManager} login @param {string} user */
  constructor(login, user) {
    this.login = login;
    this.user = user;
  }

  async get() {
    // One tab at a time renews the token, and the others find the new one in local storage. A page that is being
    // closed would not get the lock, so the cache is tried first.
    const renewal = async () => (await this.#cached()) ?? this.#renew();
    this.#last = (await this.#cached()) ?? (await navigator.locks.request('login', renewal));
    element('sign-in').hidden = true;
    return this.#last;
  }

  /** @param {unknown} error */
  noteError(error) {
    if (error instanceof DynamoError && error.code === 'unauthorized') this.#refused = this.#last;
  }

  async #cached() {
    const { access_token: token, expired } = this.#ofThisUser(await this.login.getUser());
    return expired || token === this.#refused ? undefined : token;
  }

  async #renew() {
    try {
      return this.#ofThisUser(await this.login.signinSilent()).access_token;
    } catch (error) {
      element('sign-in').hidden = false; // the login is down, or has ended the session
      throw error;
    }
  }

  /** The page holds one user's data, so it must not act for the next. @param {User | null} current */
  #ofThisUser(current) {
    if (current?.profile.sub !== this.user) throw new Error('signed out');
    return current;
  }
}

/**
 * @param {UserManager} login
 * @param {string | undefined} user
 * @param {() => Promise<void> | undefined} [beforeSignOut]
 */
function showAccount(login, user, beforeSignOut) {
  element('account').textContent = user ? `Signed in as ${user}` : '';
  element('sign-in').hidden = Boolean(user);
  element('sign-out').hidden = !user;
  element('sign-in').onclick = () => login.signinRedirect({ state: location.hash }).catch(showSignInError);
  element('sign-out').onclick = async () => {
    await beforeSignOut?.();
    await login.removeUser();
    location.assign('/');
  };
}

/** @param {unknown} error */
function showSignInError(error) {
  element('sign-in-error').textContent = `Cannot sign in: ${error}`;
  return undefined;
}

/** @param {string} id */
export const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
