// Runs calls of the scripts in Node.js. It reads a list of {habit, args} from standard input, and prints the results.
import { readFileSync } from 'node:fs'

const results = []
for (const { habit, args } of JSON.parse(readFileSync(0, 'utf8'))) {
  const { merge3, update } = await import(`./scripts/${habit}.mjs`)
  results.push(args.length === 2 ? update(...args) : merge3(args[0] ?? undefined, args[1], args[2]))
}
console.log(JSON.stringify(results))
