import { argv } from 'node:process';
import { runScenario } from './scenario.mjs';

console.log(JSON.stringify(await runScenario(argv[2])));
