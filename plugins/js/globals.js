// Defines the web globals that libraries expect and QuickJS lacks. All of them are deterministic.
// host.sh appends this file to prelude.js, as the first argument of its function.
((() => {
	'use strict'

	const bytesOf = v => {
		if (ArrayBuffer.isView(v)) return new Uint8Array(v.buffer, v.byteOffset, v.byteLength)
		if (v instanceof ArrayBuffer) return new Uint8Array(v)
		throw new TypeError('expected an ArrayBuffer or a typed array')
	}

	// A binary string has one character for each byte.
	const toBinaryString = bytes => {
		let s = ''
		for (let i = 0; i < bytes.length; i += 4096) s += String.fromCharCode.apply(null, bytes.subarray(i, i + 4096))
		return s
	}

	// The URI functions are the engine's only native UTF-8 codec.
	const encodeUTF8 = s => unescape(encodeURIComponent(s.toWellFormed()))
	const decodeUTF8 = s => decodeURIComponent(escape(s))

	class TextEncoder {
		get encoding() { return 'utf-8' }
		encode(text = '') {
			const s = encodeUTF8(String(text)), bytes = new Uint8Array(s.length)
			for (let i = 0; i < s.length; i++) bytes[i] = s.charCodeAt(i)
			return bytes
		}
		encodeInto(text, target) {
			const bytes = this.encode(text)
			let written = Math.min(bytes.length, target.length)
			while ((bytes[written] & 0xc0) === 0x80) written--
			const fitting = bytes.subarray(0, written)
			target.set(fitting)
			return { read: written === bytes.length ? text.length : decodeUTF8(toBinaryString(fitting)).length, written }
		}
	}

	// Matches a multi-byte sequence, the valid start of one, or else a single invalid byte.
	const sequence = /[\xc2-\xdf][\x80-\xbf]|(?:\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|[\xe1-\xec\xee\xef][\x80-\xbf])[\x80-\xbf]?|(?:\xf0[\x90-\xbf]|\xf4[\x80-\x8f]|[\xf1-\xf3][\x80-\xbf])[\x80-\xbf]{0,2}|[\x80-\xff]/g

	class TextDecoder {
		#pending = ''
		#started = false
		constructor(label = 'utf-8', { fatal = false, ignoreBOM = false } = {}) {
			if (!/^\s*utf-?8\s*$/i.test(label)) throw new RangeError(`TextDecoder supports only UTF-8, not ${label}`)
			Object.assign(this, { encoding: 'utf-8', fatal, ignoreBOM })
		}
		decode(input = new Uint8Array(), { stream = false } = {}) {
			const s = this.#pending + toBinaryString(bytesOf(input))
			this.#pending = ''
			let text
			try {
				text = decodeUTF8(s)
			} catch {
				text = s.replace(sequence, (match, at) => {
					const length = match < '\xc2' || match >= '\xf5' ? 0 : match < '\xe0' ? 2 : match < '\xf0' ? 3 : 4
					if (match.length === length) return decodeUTF8(match)
					if (stream && length && at + match.length === s.length) {
						this.#pending = match
						return ''
					}
					if (this.fatal) throw new TypeError('the data is not valid UTF-8')
					return '\ufffd'
				})
			}
			const hasBOM = !this.#started && !this.ignoreBOM && text[0] === '\ufeff'
			this.#started = stream && (this.#started || text !== '')
			return hasBOM ? text.slice(1) : text
		}
	}

	const clone = (v, seen) => {
		if (typeof v === 'function' || typeof v === 'symbol') throw new TypeError(`a ${typeof v} cannot be cloned`)
		if (typeof v !== 'object' || v === null) return v
		if (seen.has(v)) return seen.get(v)
		const remember = copy => (seen.set(v, copy), copy)
		if (Array.isArray(v) || Object.prototype.toString.call(v) === '[object Object]') {
			const copy = remember(Array.isArray(v) ? new Array(v.length) : {})
			for (const key of Object.keys(v)) copy[key] = clone(v[key], seen)
			return copy
		}
		if (v instanceof Map) return [...v].reduce((map, [key, e]) => map.set(clone(key, seen), clone(e, seen)), remember(new Map()))
		if (v instanceof Set) return [...v].reduce((set, e) => set.add(clone(e, seen)), remember(new Set()))
		if (v instanceof ArrayBuffer) return remember(v.slice())
		if (ArrayBuffer.isView(v)) return remember(new v.constructor(clone(v.buffer, seen), v.byteOffset, v.length ?? v.byteLength))
		if (v instanceof Error) return remember(new v.constructor(v.message))
		if ([Date, RegExp, Number, String, Boolean].includes(v.constructor)) return remember(new v.constructor(v.valueOf()))
		throw new TypeError(`${Object.prototype.toString.call(v)} cannot be cloned`)
	}

	// CRDT libraries draw a client id for each document. The bytes depend only on the seed and on the
	// number of bytes drawn before.
	let seed = '', drawn = 0
	const getRandomValues = array => {
		const bytes = bytesOf(array)
		for (let i = 0; i < bytes.length; i++) {
			const input = `${drawn++}/${seed}/`
			let hash = 0x811c9dc5
			for (let k = 0; k < input.length; k++) {
				hash = Math.imul(hash ^ input.charCodeAt(k), 0x9e3779b1)
				hash ^= hash >>> 15
			}
			bytes[i] = hash >>> 24
		}
		return array
	}

	// Running out of fuel or stack cannot be caught, so printing must bound its own work. The host keeps only the
	// first 4 KiB of a call's output anyway.
	const MAX_OUTPUT = 4096, MAX_PRINTED_DEPTH = 20, MAX_PRINTED_ITEMS = 300
	let output = '', printedItems = 0

	// printList calls printItem for each item, until the output is full.
	const printList = (open, items, close, printItem) => {
		output += open
		let separator = ''
		for (const item of items) {
			if (output.length >= MAX_OUTPUT) return
			output += separator
			separator = ','
			if (++printedItems > MAX_PRINTED_ITEMS) {
				output += '...'
				break
			}
			printItem(item)
		}
		output += close
	}

	// printValue writes JSON values as JSON. parents are the objects that contain v.
	const printValue = (v, parents) => {
		if (typeof v?.toJSON === 'function') v = v.toJSON() ?? String(v) // an invalid Date gives null
		if (typeof v === 'string') output += JSON.stringify(v.slice(0, MAX_OUTPUT))
		else if (typeof v === 'bigint') output += `${v}n`
		else if (typeof v !== 'object' || v === null || v instanceof Error || v instanceof RegExp) output += String(v)
		else if (parents.includes(v)) output += '[Circular]'
		else if (parents.length === MAX_PRINTED_DEPTH) output += '...'
		else printObject(v, parents.concat([v]))
	}

	const printObject = (v, parents) => {
		const printElement = element => printValue(element, parents)
		const printEntry = (key, value) => {
			printValue(key, parents)
			output += ':'
			printValue(value, parents)
		}
		if (Array.isArray(v)) printList('[', v, ']', printElement)
		else if (v instanceof Set) printList('Set[', v, ']', printElement)
		else if (v instanceof Map) printList('Map{', v.keys(), '}', key => printEntry(key, v.get(key)))
		else if (ArrayBuffer.isView(v) && 'length' in v) printList(`${v.constructor.name}[`, v, ']', printElement)
		else printList('{', Object.keys(v), '}', key => printEntry(key, v[key]))
	}

	const log = (...values) => {
		for (let i = 0; i < values.length && output.length < MAX_OUTPUT; i++) {
			if (i > 0) output += ' '
			try {
				if (typeof values[i] === 'string') output += values[i].slice(0, MAX_OUTPUT)
				else printValue(values[i], [])
			} catch { // from a getter, a Proxy or toJSON
				output += '[cannot be printed]'
			}
		}
		if (output.length < MAX_OUTPUT) output += '\n'
	}

	const counts = new Map()
	const console = {
		assert(holds, ...values) {
			if (!holds) log('Assertion failed:', ...values)
		},
		count(label = 'default') {
			counts.set(label, (counts.get(label) ?? 0) + 1)
			log(label, counts.get(label))
		},
		countReset(label = 'default') {
			counts.delete(label)
		},
	}
	for (const name of 'log debug info warn error trace dir dirxml table group groupCollapsed timeLog'.split(' ')) {
		console[name] = log
	}
	// There is no screen, and the clock stands still.
	for (const name of 'clear groupEnd time timeEnd timeStamp profile profileEnd'.split(' ')) console[name] = () => {}

	// Without Intl, some methods ignore their locale and options. They warn instead of throwing, because for many
	// scripts that is harmless. warned has the names of those that have warned in this call.
	let warned = Object.create(null)
	const warnOfLocale = name => {
		warned[name] = true
		// The warning comes first, so that other output cannot displace it.
		output = `warning: ${name} ignores its locale and options, because scripts have no Intl\n${output}`
	}
	const replaceMethod = (type, name, value) =>
		Object.defineProperty(type.prototype, name, { value, writable: true, configurable: true })

	const compareCodePoints = String.prototype.localeCompare
	replaceMethod(String, 'localeCompare', function localeCompare(other, locale, options) {
		if ((locale || options) && !warned.localeCompare) warnOfLocale('localeCompare')
		return compareCodePoints.call(this, other)
	})
	for (const [name, ...types] of [
		['toLocaleString', Number, BigInt, Date, Array],
		['toLocaleDateString', Date],
		['toLocaleTimeString', Date],
		['toLocaleLowerCase', String],
		['toLocaleUpperCase', String],
	]) {
		for (const type of types) {
			const method = type.prototype[name]
			replaceMethod(type, name, function (locale, options) {
				if ((locale || options) && !warned[name]) warnOfLocale(name)
				return method.call(this)
			})
		}
	}

	const takeLog = () => {
		if (output === '') return ''
		const text = output.slice(0, -1) // the host ends the last line
		output = ''
		printedItems = 0
		warned = Object.create(null)
		counts.clear()
		return text
	}

	Object.assign(globalThis, {
		TextEncoder,
		TextDecoder,
		structuredClone: v => clone(v, new Map()),
		crypto: { getRandomValues },
		console,
		self: globalThis,
	})
	Math.random = () => { throw new Error('Math.random is not available: a merge must give the same result on every node') }

	return { takeLog, setSeed: s => { seed = s } }
})())
