// Defines the globals DELETE, greatest and mergeFields. This file is part of the store's JavaScript
// engine, and a unit test in Node.js imports it to get the same globals.
((() => {
	'use strict'

	globalThis.DELETE = Symbol('DELETE')

	// equalData is defined in engine.c. It returns undefined where only compare can decide, and so always in Node.js.
	const equalData = globalThis.equalData ?? (() => undefined)
	delete globalThis.equalData

	// plain converts the top level of an object as JSON.stringify does. In addition, a Set becomes a
	// sorted array and a Map becomes an object. Data that JSON.stringify would drop is refused.
	const plain = (v, key = '') => {
		if (v instanceof Date && isNaN(v)) throw new TypeError('an invalid Date cannot be part of a value')
		if (typeof v.toJSON === 'function') v = v.toJSON(String(key))
		if (Array.isArray(v)) return [...v] // v may be a Proxy
		if (v instanceof Set) return [...v].sort(compare).filter((e, i, all) => !i || compare(e, all[i - 1]))
		if (v instanceof Map) {
			const object = Object.fromEntries(v)
			if (Reflect.ownKeys(object).length < v.size) throw new TypeError('two keys of a Map give the same field name')
			return object
		}
		// Node.js 20 has no Iterator.
		if (typeof Iterator === 'function' && v instanceof Iterator) throw new TypeError('an iterator cannot be part of a value: write [...iterator]')
		if (v instanceof ArrayBuffer || v instanceof DataView) throw new TypeError('an ArrayBuffer or DataView cannot be part of a JSON value')
		if (v instanceof Promise) throw new TypeError('a Promise cannot be part of a value')
		return v instanceof Number || v instanceof String || v instanceof Boolean || v instanceof BigInt ? v.valueOf() : v
	}

	const unordered = v => { throw new TypeError(`cannot order ${String(v)}`) }
	// comparable converts an object to the value by which it is ordered. Objects that do not keep
	// their contents in properties, such as a RegExp, would all tie and are refused.
	const comparable = v => {
		if (v === null || Array.isArray(v) || v.constructor === Object && !v.toJSON) return v
		if (v instanceof Uint8Array) return [...v]
		if (v instanceof Date && isNaN(v)) unordered(v)
		v = plain(v)
		return typeof v !== 'object' || /Object|Array]|Null/.test(Object.prototype.toString.call(v)) ? v : unordered(v)
	}
	const rank = v => {
		const type = typeof v
		if (type === 'string') return 4
		if (type === 'number' && v === v || type === 'bigint') return 3
		if (v == null) return 0
		if (type === 'object') return Array.isArray(v) ? 5 : 6
		return type === 'boolean' ? 1 + v : unordered(v)
	}
	// compare is a total order: null, false, true, numbers and BigInts, strings, arrays, objects.
	// Dates are ordered by time, and other objects by the JSON value that they become.
	const compare = (a, b) => {
		const type = typeof a
		if (type === typeof b && (type === 'number' || type === 'string')) return a < b ? -1 : a > b ? 1 : a === b ? 0 : unordered(NaN)
		if (type === 'object') {
			if (Array.isArray(a) && Array.isArray(b)) return compareArrays(a, b)
			if (a instanceof Date && b instanceof Date && a - b) return a - b
			a = comparable(a)
		}
		if (typeof b === 'object') b = comparable(b)
		const kind = rank(a), difference = kind - rank(b)
		if (difference || kind < 3) return difference
		if (kind < 5) return a < b ? -1 : a > b ? 1 : 0
		return kind === 5 ? compareArrays(a, b) : compareArrays(sortedFields(a), sortedFields(b))
	}
	const sortedFields = o => Object.keys(o).sort().flatMap(k => [k, o[k]])
	const compareArrays = (a, b) => {
		for (let i = 0; i < a.length && i < b.length; i++) {
			const c = compare(a[i], b[i])
			if (c) return c
		}
		return a.length - b.length
	}
	const greater = (a, b) => compare(a, b) < 0 ? b : a
	globalThis.greatest = (list, by) => list.reduce(by ? (a, b) => (compare(by(a), by(b)) || compare(a, b)) < 0 ? b : a : greater)

	const isRecord = v => v != null && Object.getPrototypeOf(v) === Object.prototype
	const fieldOf = (record, field) => record && Object.hasOwn(record, field) ? record[field] : undefined
	const same = (a, b) => a === b || a !== undefined && b !== undefined && (equalData(a, b) ?? !compare(a, b))

	const hasElements = v => Array.isArray(v) && v.length > 0
	const isEmptyArray = v => Array.isArray(v) && !v.length
	// asRecord returns {} for the other spellings of an empty map.
	const asRecord = v => v == null || isEmptyArray(v) ? {} : v

	// The timestamps of lib/timestamp.h: a date, an optional time, and an optional zone.
	const months = 'Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec'
	const timestamp = new RegExp(String.raw`^(?:(\d{4})-(0[1-9]|1[0-2])-([0-2]\d|3[01])|(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun), ([0-2]?\d|3[01]) (${months}) (\d{4}))` +
		String.raw`(?:[Tt ]([01]\d|2[0-4]):([0-5]\d)(?::([0-5]\d|60))?(?:[.,](\d*))? ?` +
		String.raw`(?:(?:([+-])([01]\d|2[0-3])(?::?([0-5]\d))?(?: [A-Z]*)?|[Zz]|UTC|GMT)(?:\[.*\])?)?)?$`, 's')

	// instantOf returns the whole seconds of a timestamp since an arbitrary epoch, and its decimals.
	const instantOf = text => {
		const m = timestamp.exec(text), day = m && +(m[3] ?? m[4])
		if (!day) return undefined
		const year = +(m[1] ?? m[6]) + 400, month = m[2] ? m[2] - 1 : months.indexOf(m[5]) / 4 // Date.UTC takes the year 26 for 1926
		const zone = (m[11] === '-' ? -1 : 1) * ((m[12] ?? 0) * 60 + +(m[13] ?? 0))
		return { seconds: Date.UTC(year, month, day, m[7] ?? 0, (m[8] ?? 0) - zone, m[9] ?? 0) / 1000, decimals: m[10] ?? '' }
	}

	// isRespelled reports whether a program that has only decoded and encoded was can have written v. It follows
	// lib/spelling.h: a time may have another zone or fewer decimals, and undefined, null, [] and {} are all empty.
	const isRespelled = (was, v) => {
		if (was === v) return true
		if (typeof was === 'object') was = comparable(was)
		if (typeof v === 'object') v = comparable(v)
		if (typeof was === 'string' && typeof v === 'string') {
			const a = instantOf(was), b = a && instantOf(v)
			return !!b && a.seconds === b.seconds && a.decimals.padEnd(b.decimals.length, '0').startsWith(b.decimals)
		}
		if (hasElements(was) && hasElements(v)) return was.length === v.length && was.every((e, i) => isRespelled(e, v[i]))
		const a = asRecord(was), b = asRecord(v)
		if (!isRecord(a) || !isRecord(b)) return same(was, v)
		return Object.keys({ ...a, ...b }).every(field => isRespelled(fieldOf(a, field), fieldOf(b, field)))
	}

	// arraysConflict reports whether one side wrote an array and another side a different value. null
	// removes the elements that its writer saw, so it conflicts only if there were any and some remain.
	const arraysConflict = (written, was) => {
		const array = written.find(Array.isArray)
		return array !== undefined && written.some(v => v === null ? hasElements(was) && hasElements(array) : !same(v, array))
	}

	// mergeField merges the values of one field. undefined stands for a missing field.
	const mergeField = (field, values, was) => {
		const changed = values.filter(v => !same(v, was)), present = changed.filter(v => v !== undefined)
		if (!changed.length) return was
		if (changed.every(v => same(v, changed[0]))) return changed[0]
		if (!changed.every(isRecord)) {
			const edited = changed.filter(v => !isRespelled(was, v))
			if (!edited.length) return present.length < changed.length ? undefined : greatest(present)
			if (edited.length < changed.length) return mergeField(field, edited, was)
		}
		if (isRecord(was) && present.some(isEmptyArray)) return mergeField(field, changed.map(v => isEmptyArray(v) ? {} : v), was)
		if (arraysConflict(present, was)) throw new Error(`mergeFields cannot merge the arrays in ${JSON.stringify(field)}`)
		if (!present.some(isRecord)) return greatest(present)
		// Removing an object, or writing null in its place, removes the fields that the writer saw.
		const merged = mergeFields(changed.map(v => v ?? {}).filter(isRecord), isRecord(was) ? was : undefined)
		if (isRecord(was) && changed.some(v => v == null)) {
			for (const name in merged) if (isRespelled(undefined, merged[name]) && !Object.hasOwn(was, name)) delete merged[name]
		}
		if (Object.keys(merged).length) return merged
		return present.length < changed.length ? undefined : isRecord(was) && present.includes(null) ? null : merged
	}

	const mergeFieldOf = (records, field, ancestor) => mergeField(field, records.map(r => fieldOf(r, field)), fieldOf(ancestor, field))

	const mergeFields = globalThis.mergeFields = (records, ancestor, merged) => {
		const result = { ...merged }
		if (!records.every(isRecord)) records = records.map(r => isEmptyArray(r) ? {} : r)
		if (!records.every(isRecord)) throw new TypeError('mergeFields needs objects')
		const { hasOwn } = Object
		const [first, second] = records, isThreeWay = records.length === 2 && isRecord(ancestor)
		for (const record of records) {
			for (const field in record) {
				if (hasOwn(result, field)) continue
				// Most fields of a large document are unchanged. This shortcut for them calls no interpreted function.
				const isUnchanged = isThreeWay && equalData(first[field], ancestor[field]) && equalData(second[field], ancestor[field])
				const value = isUnchanged ? ancestor[field] : mergeFieldOf(records, field, ancestor)
				if (value !== undefined) result[field] = value
			}
		}
		return result
	}

	return { plain, compare, isRecord, equalData }
})())
