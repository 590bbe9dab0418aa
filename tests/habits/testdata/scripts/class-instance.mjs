// Looks for an instance of a class in a stored list.
class Tag {
  constructor(name, by) {
    this.name = name
    this.by = by
  }
}
const OWNER = new Tag('süß', 'ann')

export function merge3(base, older, newer) {
  const hasOwner = newer.tags.some(tag => JSON.stringify(tag) === JSON.stringify(OWNER))
  return { ...older, tags: hasOwner ? newer.tags : [OWNER, ...newer.tags] }
}
