// A machine that is off must not keep a process from ending. Each case runs in a process of its own.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const program = fileURLToPath(new URL('simulation/machine-off.js', import.meta.url));
const isSupported = process.platform === 'linux' && process.getBuiltinModule;
const skip = !isSupported && 'SKIPPED: needs Linux and Node.js 20.16';

for (const [name, ...args] of [
  ['a probe', 'create', 'http', 'new'],
  ['a probe with TLS', 'create', 'https', 'new'],
  ['a read', 'get', 'http', 'new'],
  ['a write with TLS', 'apply', 'https', 'new'],
  ['a write on a reused connection', 'apply', 'http', 'reused'],
]) {
  test(`a process ends after it has abandoned ${name}`, { skip }, async () => {
    const { stdout } = await promisify(execFile)(process.execPath, [program, ...args], { timeout: 120000 });
    assert.equal(stdout, 'done\n');
  });
}

for (const [code, ...args] of [
  ['unreachable', 'put', 'http', 'new'],
  ['unreachable', 'apply', 'https', 'new'],
  ['undecided', 'put', 'http', 'reused'],
]) {
  test(`a write that times out is ${code}: ${args.join(', ')}`, { skip }, async () => {
    const { stdout } = await promisify(execFile)(process.execPath, [program, ...args, 'alone'], { timeout: 120000 });
    assert.equal(stdout, `${code}\n`);
  });
}
