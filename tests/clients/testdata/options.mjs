// Makes each kind of write with all options of the TypeScript client, for options_test.go.
import { Client } from '../../../client/js/dist/index.js';

console.warn = (message) => {
  throw new Error(message); // the option is unknown, even if it is sent
};
const client = new Client({ endpoints: [process.argv[2]] });
const identity = { context: 'AgAA', idempotencyKey: 'job' };
const meta = { a: 'b' };

for (const condition of [{ ifMatch: '"1"' }, { ifAbsent: true }, {}]) {
  const write = { ...identity, ...condition, firstAttempt: Date.now() };
  const put = { ...write, ttlSeconds: 3600, meta };
  const operation = { ...put, ifExists: !condition.ifAbsent };
  await client.delete('ks', 'k', write);
  await client.put('ks', 'k', '{}', put);
  await client.apply('ks', 'k', {}, operation);
  await client.patch('ks', 'k', {}, operation);
  await client.applyChange('ks', 'k', '{}', '{}', operation);
}
await client.put('ks', 'k', '{}', { replace: true });
await client.update('ks', 'k', () => '1');

const items = [
  [{ ifMatch: '"1"' }, { ttlSeconds: 3600 }],
  [{ ifAbsent: true }, { expires: Date.now() + 3600000 }],
].flatMap(([condition, deadline]) => {
  const write = { key: 'k', ...identity, ...condition };
  return [
    { op: 'put', value: '{}', ...write, ...deadline, meta, replace: true },
    { op: 'apply', operation: {}, ...write, ...deadline, meta, ifExists: !condition.ifAbsent },
    { op: 'delete', ...write },
  ];
});
await client.batch('ks', items, { idempotencyKey: 'job', firstAttempt: Date.now() });
