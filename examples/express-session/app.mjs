// A shop that keeps its login and cart in the session. It accepts any name without a password.
import { readFileSync } from 'node:fs';
import { Client } from 'dynamo-client';
import express from 'express';
import session from 'express-session';
import { DynamoStore } from './store.mjs';

/** @type {(request: express.Request) => session.Session & { user?: string, cart?: Record<string, number> }} */
const sessionOf = (request) => request.session;

const { DYNAMO_ENDPOINT = 'http://127.0.0.1:7101', PORT = '7430', SESSION_SECRET } = process.env;
if (!SESSION_SECRET) throw new Error('set SESSION_SECRET to a long random text');

const client = new Client({ endpoints: DYNAMO_ENDPOINT.split(',') });

// The cart is a collection: if parallel requests add products, all of them count. The general rules do not know that.
const generalRules = readFileSync(new URL('rules.yaml', import.meta.url), 'utf8');
await client.uploadResolver('sessions', { rules: `${generalRules}\ncart.*: latest\n` });

const app = express();
app.use(
  session({
    store: new DynamoStore(client, 'sessions'),
    secret: SESSION_SECRET,
    resave: false,
    saveUninitialized: false,
    rolling: true,
    cookie: { maxAge: 30 * 60 * 1000, sameSite: 'lax' },
  }),
);

// Each route saves before it answers. Otherwise express-session sends the status first, and a failure goes unnoticed.
app.post('/login/:user', (request, _response, next) => {
  request.session.regenerate((error) => {
    if (error) return next(error);
    sessionOf(request).user = request.params.user;
    request.session.save(next);
  });
});

app.post('/cart/:item', (request, _response, next) => {
  const current = sessionOf(request);
  current.cart = { ...current.cart, [request.params.item]: 1 };
  current.save(next);
});

app.post('/logout', (request, _response, next) => {
  request.session.destroy(next);
});

app.use((request, response) => {
  const { user = null, cart = {} } = sessionOf(request) ?? {};
  response.json({ user, cart: Object.keys(cart).sort() });
});

app.listen(Number(PORT), '127.0.0.1', (error) => {
  if (error) throw error;
  console.log(`The shop listens on http://127.0.0.1:${PORT}`);
});
