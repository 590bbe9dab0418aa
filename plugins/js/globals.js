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

	const lines = []
	const format = v => typeof v === 'object' && !(v instanceof Error) ? JSON.stringify(v) : String(v)
	const log = (...values) => { lines.push(values.map(format).join(' ')) }

	Object.assign(globalThis, {
		TextEncoder,
		TextDecoder,
		structuredClone: v => clone(v, new Map()),
		crypto: { getRandomValues },
		console: { log, debug: log, info: log, warn: log, error: log },
		self: globalThis,
	})
	Math.random = () => { throw new Error('Math.random is not available: a merge must give the same result on every node') }

	return { takeLog: () => lines.splice(0).join('\n'), setSeed: s => { seed = s } }
})())
