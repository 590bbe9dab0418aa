// Every document has the built-in tags, once.
const BUILT_IN = [{ name: 'süß', by: 'ann' }, { name: 'a&b', by: 'bob' }]

export function merge3(base, older, newer) {
  const texts = new Set([...BUILT_IN, ...older.tags, ...newer.tags].map(tag => JSON.stringify(tag)))
  return { ...newer, tags: [...texts].map(text => JSON.parse(text)) }
}
