// Stores texts as the names of fields, after it has compared the same data.
export function merge3(base, older, newer) {
  const tags = JSON.stringify(newer.tags[0]) === JSON.stringify(base?.tags[0]) ? older.tags : newer.tags
  const counts = {}
  for (const { name, by } of tags) counts[JSON.stringify({ name, by })] = (counts[JSON.stringify({ name, by })] ?? 0) + 1
  return { ...newer, tags, counts }
}
