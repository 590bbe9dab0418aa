// An OpenID Connect provider for the examples. It accepts any name without a password, and keeps its
// sessions in memory. An application would use its own provider instead, such as Keycloak.
import { createPrivateKey, generateKeyPairSync, randomUUID } from 'node:crypto';
import { text } from 'node:stream/consumers';
import Provider, { errors } from 'oidc-provider';

/** @import { RequestListener } from 'node:http' */
/** @import { Configuration, JWK, KoaContextWithOIDC } from 'oidc-provider' */

const DAY_SECONDS = 24 * 60 * 60;
const USER_NAME = /^[a-z0-9]{1,30}$/;
const HEAD = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Example login</title>
<link rel="icon" href="data:,">
<style>
  :root { color-scheme: light dark; font: 17px/1.5 system-ui, sans-serif; }
  body { max-width: 24rem; margin: 4rem auto; padding: 0 1rem; }
  input, button { font: inherit; padding: 0.25rem 0.75rem; }
</style>
<h1>Example login</h1>`;
// A second submission would cancel the first, whose code is valid only once.
const FORM = `${HEAD}
<p>Choose any name of letters and digits, such as ann or bob. There are no passwords.</p>
<form method="post" onsubmit="this.send.disabled = true; setTimeout(() => { this.send.disabled = false; }, 3000)">
  <input name="name" aria-label="Name" pattern="[A-Za-z0-9]{1,30}" size="14" autocomplete="off" required autofocus>
  <button id="send">Continue</button>
</form>`;

/** @returns {JWK} a private RS256 key */
export function newSigningKey() {
  // Node.js 20 can deadlock if it collects garbage while it exports the generated key object, so this exports a copy.
  const { privateKey } = generateKeyPairSync('rsa', {
    modulusLength: 2048,
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });
  return { ...createPrivateKey(privateKey).export({ format: 'jwk' }), kid: randomUUID(), alg: 'RS256' };
}

/**
 * Returns the provider's HTTP handler.
 * @param {{ issuer: string, audience: string, page: string }} app the claims iss and aud, and the page's origin
 * @param {Configuration} settings at least `jwks`, whose first key signs the tokens
 * @returns {RequestListener}
 */
export function createLogin({ issuer, audience, page }, settings) {
  const provider = new Provider(issuer, {
    clients: [
      {
        client_id: 'page',
        token_endpoint_auth_method: 'none',
        grant_types: ['authorization_code', 'refresh_token'],
        redirect_uris: [`${page}/`],
      },
    ],
    clientBasedCORS: (_, origin) => origin === page,
    cookies: { keys: [randomUUID()] },
    findAccount: (_, name) => ({ accountId: name, claims: () => ({ sub: name }) }),
    features: {
      devInteractions: { enabled: false },
      // Nodes verify tokens by themselves, so an access token must be a JWT.
      resourceIndicators: {
        defaultResource: () => `${page}/`,
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ audience, scope: '', accessTokenFormat: 'jwt' }),
      },
    },
    renderError(context, { error, error_description: reason = error }) {
      context.type = 'html';
      context.body = `${HEAD}<p>Signing in has failed: ${escapeHTML(reason)}.</p><a href="${page}/">Back to the page</a>`;
    },
    loadExistingGrant: grantWithoutConsent,
    issueRefreshToken: () => true,
    rotateRefreshToken: false,
    expiresWithSession: () => false,
    ...settings,
    ttl: {
      AccessToken: 300,
      IdToken: 300,
      Interaction: DAY_SECONDS,
      Session: DAY_SECONDS,
      Grant: DAY_SECONDS,
      RefreshToken: DAY_SECONDS,
      ...settings.ttl,
    },
  });
  provider.use(async (context, next) => {
    if (!context.path.startsWith('/interaction/')) return next();
    const form = new URLSearchParams(await text(context.req));
    const name = form.get('name')?.toLowerCase() ?? '';
    if (!USER_NAME.test(name)) {
      context.body = FORM;
      return;
    }
    context.status = 303;
    try {
      context.redirect(await provider.interactionResult(context.req, context.res, { login: { accountId: name } }));
    } catch (error) {
      if (!(error instanceof errors.SessionNotFound)) throw error;
      context.redirect(`${page}/`); // the form has been used, or has expired. The page knows who is signed in
    }
  });
  return provider.callback();
}

/** @param {string} text */
const escapeHTML = (text) => text.replace(/[&<>]/g, (character) => `&#${character.charCodeAt(0)};`);

/** @param {KoaContextWithOIDC} context */
async function grantWithoutConsent({ oidc }) {
  const grant = new oidc.provider.Grant({ clientId: oidc.client?.clientId, accountId: oidc.session?.accountId });
  grant.addOIDCScope('openid');
  await grant.save();
  return grant;
}
