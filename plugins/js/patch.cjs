// Usage: node patch.cjs INPUT OUTPUT
//
// QuickJS reports a lack of memory or stack as an exception, which a script could catch and turn
// into a wrong value. This script patches quickjs.wasm so that both fail the call. The addresses
// are those of the version in package-lock.json; TestCaughtEngineFailures checks the effect.
const fs = require('node:fs')

const [input, output] = process.argv.slice(2)
const wasm = fs.readFileSync(input)

function replace(from, to) {
	if (!wasm.includes(from, 0, 'hex')) throw new Error(`${input} does not contain ${from}: update patch.cjs`)
	for (let at = 0; (at = wasm.indexOf(from, at, 'hex')) >= 0;) at += wasm.write(to, at, 'hex')
}

// Redirect "errno = ENOMEM" to ALLOCATION_FAILED of engine.c, which no later error overwrites. The
// instructions are "i32.const ADDRESS; i32.const 48; i32.store".
replace('41949ec700' + '4130360200', '41fc878000' + '4130360200')

// Trap instead of loading the address of "Maximum call stack size exceeded". Only functions with
// very large frames get here before they reach the host's call depth limit.
replace('41fa96c100', '0001010101')

// Add a slot to the function table, for equal_data of engine.c. host.sh passes its index, 533, to the linker.
replace('040501700095' + '04', '040501700096' + '04')

fs.writeFileSync(output, wasm)
