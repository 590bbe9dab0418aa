// A document with a counter. With an ancestor, the changes of both sides add up.
export function merge(docs, { ancestor, isNew }) {
  const counts = docs.map(doc => doc.likes)
  const likes = ancestor || isNew ? counts[0] + counts[1] - (ancestor?.likes ?? 0) : Math.max(...counts)
  return mergeFields(docs, ancestor, { likes })
}

export const samples = [{ likes: 1 }, { likes: 2 }, { likes: 40 }]
