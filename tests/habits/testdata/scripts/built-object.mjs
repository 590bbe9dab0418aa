// Looks for an object that it has built in a stored list.
function add(tags, { name, by }) {
  const tag = { name, by }
  return tags.some(other => JSON.stringify(other) === JSON.stringify(tag)) ? tags : [...tags, tag]
}

export const merge3 = (base, older, newer) => ({ ...older, tags: newer.tags.reduce(add, older.tags) })
export const update = (doc, tag) => ({ ...doc, tags: add(doc.tags, tag) })
