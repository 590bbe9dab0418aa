// A document with a counter. With an ancestor, the changes of both sides add up.
export function merge(docs, { ancestor, isNew }) {
  const counts = docs.map(likesOf)
  const likes = ancestor || isNew ? counts[0] + counts[1] - (ancestor ? likesOf(ancestor) : 0) : Math.max(...counts)
  return mergeFields(docs, ancestor, { likes })
}

// Clients can send any JSON. Throwing refuses a value; without it, "5" + "7" would give "57".
function likesOf(doc) {
  if (!Number.isSafeInteger(doc?.likes)) throw new Error('likes must be an integer')
  return doc.likes
}

export const samples = [{ likes: 1 }, { likes: 2 }, { likes: 40 }]
