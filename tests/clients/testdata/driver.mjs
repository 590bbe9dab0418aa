// Runs the commands of the conformance scenario, one per line. driver_test.go describes them.
import { createInterface } from 'node:readline';
import { isDeepStrictEqual } from 'node:util';
import { BatchError, Client, DynamoError } from 'dynamo-client';

const [token, ...endpoints] = process.argv.slice(2);
// The scenario counts the renewals of tokens, so they must not be renewed by age.
const scenarioOptions = { token: newToken, tokenMaxAgeMs: Infinity, timeoutMs: 120000, retryTimeoutMs: 120000 };
const mainClient = new Client({ endpoints, ...(endpoints.length === 1 ? { token } : scenarioOptions) });
let context, etag, lastError, events, calls, uploaded, failToken, mirror;
let tokens = 0;

async function newToken() {
  if (failToken) throw new Error('the login service is down');
  return `${token}#${++tokens}`;
}

const texts = (siblings) => siblings.map((sibling) => Buffer.from(sibling.bytes).toString()).sort();

function describe(value) {
  return {
    found: value.found,
    value: value.found && value.siblings.length === 0 ? value.text() : null,
    siblings: texts(value.siblings),
    type: value.contentType,
    valueInexact: value.inexact,
    etag: value.etag,
    meta: value.meta,
    hoursLeft: Math.round((value.expires - Date.now()) / 3600000),
  };
}

const describeWrite = ({ value, ...result }) => ({ ...result, ...(value && describe(value)) });

function increment(value) {
  calls++;
  return JSON.stringify({ n: value.found ? value.json().n + 1 : 1 });
}

async function watch({ ks, until, keys, new: isNew }) {
  if (isNew) {
    await events?.return();
    events = mainClient.watch(ks, { keys, snapshot: true, values: true });
    mirror = {};
  }
  for (let resets = 0; ; ) {
    const { value: event } = await events.next();
    if (event.type === 'reset') {
      resets++;
      mirror = {};
    } else if (event.deleted) {
      delete mirror[event.key];
    } else if (event.type === 'change') {
      mirror[event.key] = describe(event.value).value;
    }
    if (event.cursor && isDeepStrictEqual(mirror, until)) return { resets };
  }
}

const errorCode = (error) => (error.maybeStored && error.code !== 'retry_too_late' ? 'undecided' : error.code);
const secondsAgo = (age) => age && new Date(Date.now() - age * 1000);

function batchItem({ op, key, value, type, ttl, rawContext, ...fields }) {
  const item = { ...fields, op, contentType: type, ttlSeconds: ttl, context: rawContext };
  item.key = key === 'binary' ? Uint8Array.of(0xff) : key;
  if (op === 'put') item.value = value ?? '';
  if (op === 'apply') item.operation = JSON.parse(value);
  return item;
}

async function batch(client, { ks, items, idempotencyKey, noRetry, age }, sloppy) {
  const options = { idempotencyKey, noRetry, sloppy, firstAttempt: secondsAgo(age) };
  const outcome = { failed: false, maybeStored: false };
  const results = await client.batch(ks, items.map(batchItem), options).catch((error) => {
    if (!(error instanceof BatchError)) throw error;
    Object.assign(outcome, { failed: true, maybeStored: error.maybeStored });
    return error.results;
  });
  outcome.results = results.map(({ error, value, replayed }) => {
    if (error) return errorCode(error);
    if (value) return `=${Object.assign(outcome, describe(value)).value ?? ''}`;
    return replayed ? 'replayed' : 'ok';
  });
  return outcome;
}

async function runAdmin(client, command) {
  const { op, ks, values, check } = command;
  const candidate = command.candidate && uploaded;
  switch (op) {
    case 'keyspaces':
      return { listed: (await client.keyspaces()).some(({ name }) => name === ks) };
    case 'trash':
      return { listed: (await client.trash()).keyspaces.some(({ name }) => name === ks) };
    case 'uploadResolver': {
      const operations = command.value && [{ operation: command.value }];
      const response = await client.uploadResolver(ks, { ...command, samples: values, operations });
      uploaded = response.sha256;
      return response;
    }
    case 'resolverSource':
      return client.resolverSource(ks, { version: command.version });
    case 'rollbackResolver':
      return client.rollbackResolver(ks, command.version);
    case 'startShadow':
      return client.startShadow(ks, uploaded);
    case 'promoteResolver':
      return client.promoteResolver(ks, { candidate, check });
    case 'checkResolver':
      return client.checkResolver(ks, values, { candidate });
    case 'tryResolver': {
      const siblings = values.map((bytes) => ({ bytes }));
      const merged = await client.tryResolver(ks, siblings, { ancestor: { bytes: command.base }, candidate });
      return { value: Buffer.from(merged.value).toString() };
    }
    default:
      return client[op](ks, command.options);
  }
}

function clientFor({ via }) {
  if (!via) return mainClient;
  const limits = { timeoutMs: 500, longTimeoutMs: via === 'slow' ? 120000 : 500, retryTimeoutMs: 0 };
  return new Client({ endpoints: [`${endpoints[0]}/${via}`], token, ...limits });
}

async function run(command) {
  const client = clientFor(command);
  const { op, ks, key, value, meta, ifAbsent, idempotencyKey } = command;
  const sloppy = command.strict ? false : undefined;
  const options = {
    sloppy,
    ifMatch: command.ifMatch && etag,
    contentType: command.type,
    ttlSeconds: command.ttl,
    meta,
    ifAbsent,
    idempotencyKey,
    firstAttempt: secondsAgo(command.age),
    context: command.context && context,
  };
  const returning = { ...options, returnValue: true };
  switch (op) {
    case 'get': {
      const read = await client.get(ks, key, { sloppy });
      ({ context, etag } = read);
      return describe(read);
    }
    case 'put':
      return client.put(ks, key, value, { ...options, replace: command.replace });
    case 'create':
      return client.create(ks, key, value);
    case 'cas':
      return client.compareAndSet(ks, key, etag, value);
    case 'delete':
      return client.delete(ks, key, options);
    case 'apply':
    case 'patch':
      return describeWrite(await client[op](ks, key, JSON.parse(value), returning));
    case 'change':
      return describeWrite(await client.applyChange(ks, key, command.base, value, returning));
    case 'retry':
      return lastError.retry();
    case 'update':
      return client.update(ks, key, increment, { ...options, merge: command.merge && ((s) => texts(s).at(-1)) });
    case 'scan': {
      const outcome = { entries: [], scanInexact: '', markedEntries: 0 };
      const onInexact = (scanInexact) => Object.assign(outcome, { scanInexact });
      for await (const e of client.scan(ks, { values: true, pageSize: 2, sloppy, onInexact })) {
        outcome.entries.push(`${e.key}=${e.value.text()}`);
        if (e.inexact) outcome.markedEntries++;
      }
      return outcome;
    }
    case 'watch':
      return watch(command);
    case 'batch':
      return batch(client, command, sloppy);
    default:
      return runAdmin(client, command);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  calls = 0;
  failToken = command.failToken;
  const tokensBefore = tokens;
  try {
    const [result] = await Promise.all(Array.from({ length: command.times ?? 1 }, () => run(command)));
    console.log(JSON.stringify({ ...result, calls, tokens: tokens - tokensBefore }));
  } catch (error) {
    if (!(error instanceof DynamoError)) throw error;
    lastError = error;
    console.log(
      JSON.stringify({ error: errorCode(error), message: error.message, calls, tokens: tokens - tokensBefore }),
    );
  }
}
