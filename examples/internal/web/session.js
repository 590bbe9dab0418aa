/** @import { User } from 'oidc-client-ts' */
import { Client, DynamoError } from 'dynamo-client';
import { ErrorResponse, UserManager, WebStorageStateStore } from 'oidc-client-ts';
import { element, LoginError } from './ui.js';

const SAVE_TIMEOUT_MS = 10000;
const EXPIRED = 'Your login has expired. Please sign in again.';
const UNREACHABLE = 'There is no connection to the login. If this lasts, sign in again.';
const UNSENT = 'Some edits are not saved yet. This browser keeps them for your next sign-in.';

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
 * @param {() => Promise<unknown>} save sends all edits before the user signs out, and fails if it cannot
 * @returns {Promise<Session>}
 */
export async function startSession(save) {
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
  hidePreviousUser(user);
  showAccount(login, user, save);
  if (!user) return new Promise(() => {}); // signing in loads the page again
  const tokens = new Tokens(login, user);
  const client = new Client({ ...options, token: () => tokens.get() });
  return { client, keyspaces, user, noteError: (error) => tokens.noteError(error) };
}

/** Handles the redirect from the login, and restores the address from before it. @param {UserManager} login */
async function finishSignIn(login) {
  const signedIn = await login.signinRedirectCallback().catch(showSignInError);
  const { hash = '', owner } = /** @type {{ hash?: string, owner?: string }} */ (signedIn?.state ?? {});
  history.replaceState({ owner }, '', `/${hash}`);
}

/** Keeps the button Back from showing anything of another user. @param {string | undefined} user */
function hidePreviousUser(user) {
  // An address can name a document, so each entry of the history belongs to the user who has visited it.
  const claimAddress = () => {
    const owner = history.state?.owner ?? user;
    history.replaceState({ owner: user }, '', owner === user ? location.href : '/');
  };
  claimAddress();
  addEventListener('hashchange', claimAddress);
  // The browser can also restore a whole page from memory.
  window.addEventListener('pageshow', ({ persisted }) => {
    if (!persisted) return;
    document.body.hidden = true;
    location.reload();
  });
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
    element('sign-in-error').textContent = '';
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
      const hasEnded = error instanceof ErrorResponse;
      if (hasEnded) element('sign-in-error').textContent = EXPIRED;
      throw new LoginError(hasEnded ? EXPIRED : UNREACHABLE, { cause: error });
    }
  }

  /** The page holds one user's data, so it must not act for the next. @param {User | null} current */
  #ofThisUser(current) {
    if (current?.profile.sub !== this.user) throw new LoginError('You are signed out.');
    return current;
  }
}

/**
 * @param {UserManager} login
 * @param {string | undefined} user
 * @param {() => Promise<unknown>} save
 */
function showAccount(login, user, save) {
  element('account').textContent = user ? `Signed in as ${user}` : '';
  element('sign-in').hidden = Boolean(user);
  element('sign-out').hidden = !user;
  if (!user && location.search === '?unsent') element('sign-in-error').textContent = UNSENT;
  element('sign-in').onclick = () => {
    history.replaceState({ owner: user ?? '' }, ''); // the address moves on to the entry after the login
    login.signinRedirect({ state: { hash: location.hash, owner: user } }).catch(showSignInError);
  };
  element('sign-out').onclick = async () => {
    document.body.inert = true; // a later edit would not be waited for
    element('account').textContent = 'Signing out…';
    const timeout = new Promise((_, reject) => setTimeout(reject, SAVE_TIMEOUT_MS));
    const isSaved = await Promise.race([save(), timeout]).then(
      () => true,
      () => false,
    );
    await login.removeUser();
    location.replace(isSaved ? '/' : '/?unsent');
  };
}

function showSignInError() {
  element('sign-in-error').textContent = 'Signing in has failed. Please check your connection, and try again.';
  return undefined;
}
