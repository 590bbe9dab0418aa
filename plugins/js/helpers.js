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

	// The spellings of a missing field. Each level includes those before it.
	const EMPTY_VALUES = 0 // null, [] and {}; all that a merge without an ancestor takes, which must be associative
	const DROPPED_ZEROS = 1 // also "", and a 0 or false that was there and has been left out
	const ADDED_ZEROS = 2 // also a new 0 or false, the padding of a value that the other side has removed

	const isZero = v => v === 0 || v === false

	// isRespelled reports whether a program that has only decoded and encoded was can have written v. It follows
	// lib/spelling.h: a time may have another zone or fewer decimals, and a missing field has several spellings.
	const isRespelled = (was, v, spellings) => {
		if (was === v) return true
		if (v == null && isRecord(was) && Object.values(was).some(isZero)) return false // the removal of {"tea":0} must take the tea away
		if (spellings >= DROPPED_ZEROS) {
			if (v === undefined && isZero(was) || spellings === ADDED_ZEROS && was == null && isZero(v)) return true
			if (was === '') was = null
			if (v === '') v = null
		}
		if (typeof was === 'object') was = comparable(was)
		if (typeof v === 'object') v = comparable(v)
		if (typeof was === 'string' && typeof v === 'string') {
			const a = instantOf(was), b = a && instantOf(v)
			return !!b && a.seconds === b.seconds && a.decimals.padEnd(b.decimals.length, '0').startsWith(b.decimals)
		}
		if (hasElements(was) && hasElements(v)) return was.length === v.length && was.every((e, i) => isRespelled(e, v[i], spellings))
		const a = asRecord(was), b = asRecord(v)
		if (!isRecord(a) || !isRecord(b)) return same(was, v)
		return Object.keys({ ...a, ...b }).every(field => isRespelled(fieldOf(a, field), fieldOf(b, field), spellings))
	}

	// arraysConflict reports whether one side wrote an array and another side a different value. null
	// removes the elements that its writer saw, so it conflicts only if there were any and some remain.
	const arraysConflict = (written, was) => {
		const array = written.find(Array.isArray)
		return array !== undefined && written.some(v => v === null ? hasElements(was) && hasElements(array) : !same(v, array))
	}

	// areSingle reports whether one of some changes must be chosen. Objects are merged instead, and an edit of an object or
	// array survives its removal.
	const areSingle = (changed, was) => {
		if (changed.some(Array.isArray)) return !Array.isArray(was) && changed.includes(undefined)
		return !changed.some(isRecord) || !changed.every(v => isRecord(v) || v == null && isRecord(was))
	}

	// unlessPadded returns merged, which is the rest of an object that one side has replaced by removal. It returns removal
	// if merged differs from that only by fields which an encoder may have added to was.
	const unlessPadded = (removal, merged, was) => {
		const isPadding = field => fieldOf(was, field) == null && isRespelled(fieldOf(removal, field), fieldOf(merged, field), ADDED_ZEROS)
		const isPadded = Object.keys({ ...removal, ...merged }).every(field => same(fieldOf(removal, field), fieldOf(merged, field)) || isPadding(field))
		return isPadded ? { ...removal } : merged
	}

	// mergeField merges the values of one field. undefined stands for a missing field.
	const mergeField = (field, values, was, how) => {
		const changed = values.filter(v => !same(v, was)), present = changed.filter(v => v !== undefined)
		if (!changed.length) return was
		if (changed.every(v => same(v, changed[0]))) return changed[0]
		if (!changed.every(isRecord)) {
			let edited = changed.filter(v => !isRespelled(was, v, how.spellings))
			if (!edited.length) return present.length < changed.length ? undefined : how.isOrdered ? present.at(-1) : greatest(present)
			if (hasElements(was) && edited.some(v => v == null)) edited = edited.filter(v => !isRespelled(was, v, ADDED_ZEROS))
			if (edited.length < changed.length) return mergeField(field, edited, was, how)
		}
		if (isRecord(was) && present.some(isEmptyArray)) return mergeField(field, changed.map(v => isEmptyArray(v) ? {} : v), was, how)
		if (arraysConflict(present, was)) throw new Error(`mergeFields cannot merge the arrays in ${JSON.stringify(field)}`)
		if (how.isOrdered && areSingle(changed, was)) return changed.at(-1)
		if (!present.some(isRecord)) return greatest(present)
		// Removing an object, or writing null in its place, removes the fields that the writer saw. The removal comes first,
		// so that the other side's changes win.
		const removals = changed.filter(v => v == null).map(() => ({}))
		let merged = mergeRecords([...removals, ...changed.filter(isRecord)], isRecord(was) ? was : undefined, how)
		if (isRecord(was) && removals.length) {
			for (const name in merged) if (isRespelled(undefined, merged[name], how.spellings) && !Object.hasOwn(was, name)) delete merged[name]
			merged = unlessPadded({}, merged, was)
		}
		if (Object.keys(merged).length) return merged
		return present.length < changed.length ? undefined : isRecord(was) && present.includes(null) ? null : merged
	}

	// mergeRecords adds the fields of records to result. how.isOrdered means that the records are in the order of their
	// writes, and how.spellings is the argument of isRespelled.
	const mergeRecords = (records, ancestor, how, result = {}) => {
		const { hasOwn } = Object
		const [first, second] = records, isThreeWay = records.length === 2 && isRecord(ancestor)
		for (const record of records) {
			for (const field in record) {
				if (hasOwn(result, field)) continue
				// Most fields of a large document are unchanged. This shortcut for them calls no interpreted function.
				const isUnchanged = isThreeWay && equalData(first[field], ancestor[field]) && equalData(second[field], ancestor[field])
				const value = isUnchanged ? ancestor[field] : mergeFieldOf(records, field, ancestor, how)
				if (value !== undefined) result[field] = value
			}
		}
		return result
	}

	const mergeFieldOf = (records, field, ancestor, how) => mergeField(field, records.map(r => fieldOf(r, field)), fieldOf(ancestor, field), how)

	// These describe the call of the script that is running. A unit test in Node.js is taken for a merge3.
	let isMerge3 = true, older, newer, isNew

	// setSidesOfMerge tells mergeFields whether the script is a merge3 and, if the order of two writes is known, their
	// siblings and whether the key is new.
	const setSidesOfMerge = (merge3, first, second, newKey) => { isMerge3 = merge3, older = first, newer = second, isNew = newKey }

	// orderOf returns 1 if records are in the order of their writes, -1 if they are reversed, and 0 if that is unknown.
	// A merge3 passes the older one first, also for parts of its arguments. But merge gets its values in any order, and
	// must not depend on that, so only the values themselves can be recognized.
	const orderOf = (records, ancestor) => {
		if (older && records.length === 2 && (isMerge3 || isNew || ancestor !== undefined)) {
			if (records[0] === older.value && records[1] === newer.value) return 1
			if (records[0] === newer.value && records[1] === older.value) return -1
		}
		return isMerge3 ? 1 : 0
	}

	// The values of the argument how.
	const IN_ORDER = { isOrdered: true, spellings: DROPPED_ZEROS }
	const UNORDERED = { isOrdered: false, spellings: DROPPED_ZEROS }
	const WITHOUT_ANCESTOR = { isOrdered: false, spellings: EMPTY_VALUES }

	globalThis.mergeFields = (records, ancestor, merged) => {
		const order = orderOf(records, ancestor), isDelete = order && older && (older.deleted || newer.deleted)
		// A delete removes only what its client saw, so it comes first whatever its time.
		if (isDelete && newer.deleted ? order > 0 : order < 0) records = [...records].reverse()
		if (!records.every(isRecord)) {
			records = records.map(r => isEmptyArray(r) ? {} : r)
			if (!records.every(isRecord)) throw new TypeError('mergeFields needs objects')
		}
		const result = mergeRecords(records, ancestor, order ? IN_ORDER : ancestor === undefined ? WITHOUT_ANCESTOR : UNORDERED, { ...merged })
		return isDelete && isRecord(ancestor) ? unlessPadded(records[0], result, ancestor) : result
	}

	return { plain, compare, isRecord, equalData, setSidesOfMerge }
})())
