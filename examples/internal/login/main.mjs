// Usage: node main.mjs ISSUER AUDIENCE PAGE. Serves the example login at the address ISSUER.
import { createServer } from 'node:http';
import { createLogin, newSigningKey } from './provider.mjs';

const [issuer, audience, page] = process.argv.slice(2);
const { hostname, port } = new URL(issuer);
const login = createLogin({ issuer, audience, page }, { jwks: { keys: [newSigningKey()] } });
createServer(login).listen(Number(port), hostname, () => console.log(`The login runs. Sign in at ${page}.`));
