// Finds changes by a hash of each section, which it computes with for...in.
function hash(v, sum = 7) {
  if (typeof v !== 'object') return [...String(v)].reduce((sum, c) => Math.imul(sum, 31) + c.codePointAt(0) | 0, sum)
  for (const name in v) sum = hash(v[name], hash(name, sum))
  return sum
}

export function merge3(base = {}, older, newer) {
  const merged = structuredClone(older)
  for (const section in newer) if (hash(newer[section]) !== hash(base[section])) merged[section] = newer[section]
  return merged
}
