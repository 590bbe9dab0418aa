import { Client } from 'dynamo-client';
import { UserManager, WebStorageStateStore } from 'oidc-client-ts';

/** @typedef {{ endpoints: string[], keyspaces: string[], issuer?: string }} Config */
/** @typedef {{ client: Client, keyspaces: string[], user?: string }} Session */

/**
 * Waits until a user has signed in, and returns a client with that user's tokens. If the cluster has no
 * issuer, there is no login and no user. The page must have the elements that `showAccount` names.
 * @returns {Promise<Session>}
 */
export async function startSession() {
  /** @type {Config} */
  const { endpoints, keyspaces, issuer } = await (await fetch('config.json')).json();
  const options = { endpoints, timeoutMs: 15000, retryTimeoutMs: 0 }; // the pages show errors, and retry by themselves
  if (!issuer) return { client: new Client(options), keyspaces };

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
  showAccount(login, user);
  if (!user) return new Promise(() => {}); // signing in loads the page again
  return { client: new Client({ ...options, token: tokenFunction(login) }), keyspaces, user };
}

/** Handles the redirect from the login, and restores the address from before it. @param {UserManager} login */
async function finishSignIn(login) {
  const signedIn = await login.signinRedirectCallback().catch(showSignInError);
  history.replaceState(null, '', `/${signedIn?.state ?? ''}`);
}

/**
 * Returns the client's token function, which is called first and after each 401.
 * @param {UserManager} login
 */
function tokenFunction(login) {
  let previous = '';
  // One tab at a time renews the token, and the others find the new one in local storage.
  return () =>
    navigator.locks.request('login', async () => {
      let user = await login.getUser();
      const needsRenewal = user?.expired || user?.access_token === previous;
      try {
        if (needsRenewal) user = await login.signinSilent();
      } catch (error) {
        element('sign-in').hidden = false; // the login is down, or has ended the session
        throw error;
      }
      if (!user) throw new Error('signed out');
      element('sign-in').hidden = true;
      previous = user.access_token;
      return previous;
    });
}

/** @param {UserManager} login @param {string | undefined} user */
function showAccount(login, user) {
  element('account').textContent = user ? `Signed in as ${user}` : '';
  element('sign-in').hidden = Boolean(user);
  element('sign-out').hidden = !user;
  element('sign-in').onclick = () => login.signinRedirect({ state: location.hash }).catch(showSignInError);
  element('sign-out').onclick = () => login.removeUser().then(() => location.assign('/'));
}

/** @param {unknown} error */
function showSignInError(error) {
  element('sign-in-error').textContent = `Cannot sign in: ${error}`;
  return undefined;
}

/** @param {string} id */
export const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
