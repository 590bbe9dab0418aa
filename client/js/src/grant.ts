import { checkOptions } from './check-options.js';
import { type Body, toBase64, toBytes, toText } from './encoding.js';

/** The size of the shortest key that a node accepts for HS256. */
const MIN_KEY_BYTES = 32;

/** Access to one key, or to all keys with a prefix. The empty prefix is the whole keyspace. */
export type Grant = { keyspace: string; role: 'read' | 'update' | 'write' } & (
  | { key: string; prefix?: undefined }
  | { prefix: string; key?: undefined }
);

/** The content of a token for one user. */
export interface Claims {
  /** The name of an entry of `issuers` in the cluster file, or its `issuer` if it has one. */
  issuer: string;
  /** Identifies the user. */
  subject: string;
  /** Needed only if the issuer has an audience. */
  audience?: string;
  /** The time until the token expires. A token cannot be revoked, so keep it short. */
  ttlSeconds: number;
  /** The keys that the user may access, each with a role. */
  grants?: Grant[];
}

function toBase64Url(data: Body): string {
  return toBase64(data).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
}

/** A node would replace an unpaired surrogate, and so give two users the same name or the same keys. */
function checkText(name: string, text: unknown, mayBeEmpty = false): void {
  if (typeof text !== 'string' || (text === '' && !mayBeEmpty)) throw new TypeError(`${name} is required as a string`);
  if (/\p{Surrogate}/u.test(text)) throw new TypeError(`${name} is not valid Unicode`);
}

function checkGrant({ keyspace, key, prefix, role }: Grant): Grant {
  checkText("a grant's keyspace", keyspace);
  if (!['read', 'update', 'write'].includes(role)) {
    throw new TypeError(`a grant's role must be read, update or write, not ${role}`);
  }
  if ((key === undefined) === (prefix === undefined)) throw new TypeError('a grant needs either a key or a prefix');
  if (key === undefined) {
    checkText("a grant's prefix", prefix, true);
    return { keyspace, prefix, role };
  }
  checkText("a grant's key", key);
  return { keyspace, key, role };
}

/**
 * Returns a JSON Web Token with the claims, signed with HS256. `key` is the content of the issuer's
 * key_file; if that has several keys, the first one signs. Call it only on a server: anybody who has
 * the key can sign any token.
 */
export async function signToken(key: Body, claims: Claims): Promise<string> {
  const { issuer, subject, audience, ttlSeconds, grants = [] } = checkOptions('signToken', claims);
  const [firstLine = ''] = toText(toBytes(key)).trim().split('\n');
  const secret = toBytes(firstLine.trim());
  if (secret.length < MIN_KEY_BYTES) {
    throw new RangeError(`the signing key has ${secret.length} bytes, and needs at least ${MIN_KEY_BYTES}`);
  }
  checkText('issuer', issuer);
  checkText('subject', subject);
  if (!Number.isFinite(ttlSeconds) || ttlSeconds <= 0) {
    throw new RangeError(`ttlSeconds must be a positive number, not ${ttlSeconds}`);
  }
  const now = Date.now() / 1000;
  const payload = {
    iss: issuer,
    sub: subject,
    aud: audience,
    iat: Math.floor(now),
    exp: Math.ceil(now + ttlSeconds),
    dynamo: grants.map(checkGrant),
  };
  const signed = `${toBase64Url('{"alg":"HS256","typ":"JWT"}')}.${toBase64Url(JSON.stringify(payload))}`;
  const hmacKey = await crypto.subtle.importKey('raw', secret, { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']);
  const signature = await crypto.subtle.sign('HMAC', hmacKey, toBytes(signed));
  return `${signed}.${toBase64Url(new Uint8Array(signature))}`;
}
