// Builds dist. npm runs this script for "npm install PATH" without installing the compiler first.
import { execSync } from 'node:child_process';
import { existsSync } from 'node:fs';

// The settings of the outer npm, such as its prefix, must not apply to this package.
const env = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^npm_config_(global|(local_)?prefix|omit)$/i.test(name)),
);
const run = (command) => execSync(command, { env, stdio: ['ignore', process.stderr, process.stderr] });

if (!existsSync('node_modules/typescript')) run('npm ci --ignore-scripts --include=dev --no-audit --no-fund');
run('npm run --silent build');
