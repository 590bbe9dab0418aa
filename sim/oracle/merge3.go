package oracle

import "encoding/json"

// Merge3Script does the work of Rules with a three-way function that is neither commutative nor associative:
// the order of the items, and the winner of two overwrites, depend on the order and grouping of the merges.
const Merge3Script = Merge3ScriptWithoutEmpty + `
export const empty = {}
`

const tooManyEntries = "too many entries"

// validateScript limits the entries of a shared key. Concurrent calls can exceed the limit, and the store must go on
// merging their result.
const validateScript = `
merge3.validate = ({ checksum, stock = {} }) => {
  if (checksum === undefined && Object.keys(stock).length > 5) throw new Error('` + tooManyEntries + `')
}
`

// hasTooManyEntries reports whether validateScript refuses a value of a shared key.
func hasTooManyEntries(value []byte) bool {
	var d sideDocument
	return json.Unmarshal(value, &d) == nil && len(d.Stock) > 5
}

// Merge3ScriptWithoutEmpty is like Merge3Script, but cannot merge a delete with a change. The change then wins.
const Merge3ScriptWithoutEmpty = `
const byField = (base = {}, older = {}, newer = {}, rule) => {
  const merged = {}
  for (const field in { ...older, ...newer }) {
    const value = rule(base[field], older[field], newer[field], field)
    if (value !== undefined) merged[field] = value
  }
  return merged
}
const nested = rule => (base, older, newer) => {
  const merged = byField(base, older, newer, rule)
  return Object.keys(merged).length > 0 ? merged : undefined
}
const sum = (base, older, newer) => {
  const total = (older ?? 0) + (newer ?? 0) - (base ?? 0)
  const removed = base !== undefined && (older === undefined || newer === undefined)
  return removed && total === 0 ? undefined : total
}
const overwrite = (base, older, newer) => {
  if (older === base) return newer
  if (newer === base) return older
  return (older + newer) % 2 === 0 ? older : newer
}
const list = (base = [], older = [], newer = []) => {
  const kept = older.filter(item => newer.includes(item) || !base.includes(item))
  const added = newer.filter(item => !older.includes(item) && !base.includes(item))
  const merged = [...kept, ...added.reverse()]
  return merged.length > 0 ? merged : undefined
}
const latest = (base, older, newer) => newer === base ? older : older === base ? newer : newer ?? older
const rules = { note: latest, status: latest, count: sum, checksum: sum, marks: nested(sum), stock: nested(sum), flags: nested(overwrite), items: list }

export const merge3 = (base, older, newer) => byField(base, older, newer, (b, o, n, field) => (rules[field] ?? overwrite)(b, o, n))

export function update(doc = {}, { add = {}, insert, remove, flags = {}, note, status }) {
  if (note !== undefined) doc.note = note
  if (status !== undefined) doc.status = status
  for (const [path, amount] of Object.entries(add)) {
    const [field, member] = path.split('.')
    const parent = member === undefined ? doc : (doc[field] ??= {})
    const name = member ?? field
    parent[name] = (parent[name] ?? 0) + amount
  }
  if (insert) doc.items = [...new Set([...doc.items ?? [], ...insert.items])]
  if (remove) doc.items = doc.items?.filter(item => !remove.items.includes(item))
  for (const [name, value] of Object.entries(flags)) doc.flags = { ...doc.flags, [name]: value ?? undefined }
  return doc
}
`
