// Runs the commands of the conformance scenario, one per line. driver_test.go describes them.
import { createInterface } from 'node:readline';
import { isDeepStrictEqual } from 'node:util';
import { Client, DynamoError } from 'dynamo-client';

const [token, ...endpoints] = process.argv.slice(2);
const client = new Client({ endpoints, token, timeoutMs: 120000, retryTimeoutMs: 120000 });
let context, etag, lastError, events, calls;
let mirror = {};

const texts = (siblings) => siblings.map((sibling) => Buffer.from(sibling.bytes).toString()).sort();

function describe(value) {
  return {
    found: value.found,
    value: value.found && value.siblings.length === 0 ? value.text() : null,
    siblings: texts(value.siblings),
    type: value.contentType,
    meta: value.meta,
    hoursLeft: Math.round((value.expires - Date.now()) / 3600000),
  };
}

const describeWrite = ({ replayed, value }) => ({ replayed, ...(value && describe(value)) });

function increment(value) {
  calls++;
  return JSON.stringify({ n: value.found ? value.json().n + 1 : 1 });
}

async function watch({ ks, until }) {
  events ??= client.watch(ks, { snapshot: true, values: true });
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

async function run(command) {
  const { op, ks, key, value, meta, ifAbsent, idempotencyKey } = command;
  const options = {
    contentType: command.type,
    ttlSeconds: command.ttl,
    meta,
    ifAbsent,
    idempotencyKey,
    context: command.context && context,
  };
  const returning = { ...options, returnValue: true };
  switch (op) {
    case 'get': {
      const read = await client.get(ks, key);
      ({ context, etag } = read);
      return describe(read);
    }
    case 'put':
      return client.put(ks, key, value, options);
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
      const entries = [];
      for await (const e of client.scan(ks, { values: true, pageSize: 2 })) entries.push(`${e.key}=${e.value.text()}`);
      return { entries };
    }
    case 'watch':
      return watch(command);
    default:
      throw new Error(`unknown command ${op}`);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  calls = 0;
  try {
    const [result] = await Promise.all(Array.from({ length: command.times ?? 1 }, () => run(command)));
    console.log(JSON.stringify({ ...result, calls }));
  } catch (error) {
    if (!(error instanceof DynamoError)) throw error;
    lastError = error;
    console.log(JSON.stringify({ error: error.code, message: error.message, calls }));
  }
}
