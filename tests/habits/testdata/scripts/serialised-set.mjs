// Tags are a set of JSON texts.
const setOf = doc => new Set(doc?.tags.map(JSON.stringify))

export function merge3(base, older, newer) {
  const [was, a, b] = [base, older, newer].map(setOf)
  const kept = [...new Set([...a, ...b])].filter(tag => !was.has(tag) || (a.has(tag) && b.has(tag)))
  return { ...newer, tags: kept.map(tag => JSON.parse(tag)) }
}

// Toggles a tag.
export function update(doc, tag) {
  const tags = setOf(doc)
  if (!tags.delete(JSON.stringify(tag))) tags.add(JSON.stringify(tag))
  return { ...doc, tags: [...tags].map(text => JSON.parse(text)) }
}
