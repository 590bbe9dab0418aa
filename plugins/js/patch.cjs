// Usage: node patch.cjs INPUT OUTPUT
//
// Patches quickjs.wasm. The addresses and instructions are those of the version in package-lock.json.
const fs = require('node:fs')

const [input, output] = process.argv.slice(2)
const wasm = fs.readFileSync(input)

function replace(from, to) {
	if (from.length !== to.length) throw new Error(`the replacement of ${from} has another length`)
	if (!wasm.includes(from, 0, 'hex')) throw new Error(`${input} does not contain ${from}: update patch.cjs`)
	for (let at = 0; (at = wasm.indexOf(from, at, 'hex')) >= 0;) at += wasm.write(to, at, 'hex')
}

// QuickJS reports a lack of memory or stack as an exception, which a script could catch and turn into a wrong
// value. The next two patches make both fail the call; TestCaughtEngineFailures checks that.
//
// Redirect "errno = ENOMEM" to ALLOCATION_FAILED of engine.c, which no later error overwrites. The
// instructions are "i32.const ADDRESS; i32.const 48; i32.store".
replace('41949ec700' + '4130360200', '41fc878000' + '4130360200')

// Trap instead of loading the address of "Maximum call stack size exceeded". Only functions with
// very large frames get here before they reach the host's call depth limit.
replace('41fa96c100', '0001010101')

// Add four slots to the function table, for the functions that engine.c gives to JavaScript. host.sh passes the
// first index, 533, to the linker.
replace('040501700095' + '04', '040501700099' + '04')

// QuickJS's parser for times that are not in ISO form skips any "-" after a token. So in "2026-03-01 17:30:10-05:00"
// it takes the offset for a second time of day. It also refuses any offset right after the minutes. Unlike a wrapper
// of Date, this correction costs other times no fuel; TestTimesWithOffsets checks it.
//
// Each row has old and new instructions of js_date_parse_otherstring, and the new ones in C. Local 4 points to the
// text, and local 8 to the position p. Addressing p and val through local 8 saves the bytes for the last row.
const timeOfDay = [
	['2004 2004 2802fc01 3602dc01', '2004 2008 280204 3602dc01'], // hour = val;
	['2004 2006 4101 6a 3602f801', '2008 2006 4101 6a 360200'], // p++;
	['2004 2008 2012 4101 4102 10d908 45 0d0a'], // if (!digits(&minute)) return false;
	['4101 2105'], // has_time = true;
	['2004 2004 2802f801 2203 6a 2d0000', '2004 2008 280200 2203 6a 2d0000'], // c = text[p];
	['2202 45 2002 4120 46 72 0d07 2002 413a 47 0d0a', '413a 46 0440'], // if (c == ':') {
	['2004 2003 4101 6a 3602f801', '2008 2003 4101 6a 360200'], // p++;
	['2004 2008 2011 4101 4102 10d908'], // ok = digits(&second);
	['45 0d0a', '45 0d0b'], // if (!ok) return false;
	['2004 2008 2010 10da08'], // fraction(&millisecond);
	['', '0b'], // }
	['', '2004 2008 280200 6a 2d0000 412d 46 0d08'], // if (text[p] == '-') continue;
]
const column = index => timeOfDay.map(row => row.at(index)).join('').replaceAll(' ', '')
replace(column(0), column(-1))

fs.writeFileSync(output, wasm)
