// The script of TestSameAnswers. It does what compared.yaml does, except that it does not merge deletes.
export function merge3(base = {}, older, newer) {
  const count = (older.count ?? 0) + (newer.count ?? 0) - (base.count ?? 0)
  return mergeFields([older, newer], base, { count })
}

merge3.validate = value => {
  if (!Number.isSafeInteger(value.count ?? 0)) throw new Error('count must be an integer')
}

export function update(value = {}, operation) {
  if (operation.add === undefined) return { ...value, ...operation }
  return { ...value, count: (value.count ?? 0) + operation.add.count }
}

export const samples = [{ count: 1, note: 'a' }, { count: 2, note: 'b' }]
export const operations = [{ add: { count: 1 } }, { add: { count: -2 } }]
