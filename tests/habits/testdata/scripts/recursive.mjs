// A generic merge, which compares indented texts at each level.
const print = v => JSON.stringify(v, null, 2)
const isObject = v => typeof v === 'object' && v !== null && !Array.isArray(v)

export function merge3(base, older, newer) {
  if (print(base) === print(older)) return newer
  if (print(base) === print(newer)) return older
  if (!isObject(older) || !isObject(newer)) return newer ?? older
  return Object.fromEntries(Object.keys({ ...older, ...newer }).map(name => [name, merge3(base?.[name], older[name], newer[name])]))
}
