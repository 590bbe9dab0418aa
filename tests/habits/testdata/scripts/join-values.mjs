// Compares without JSON.stringify.
const print = task => Object.values(task ?? {}).join('|')

export function merge3(base, older, newer) {
  const ids = Object.keys({ ...older.tasks, ...newer.tasks })
  const pick = id => print(older.tasks[id]) !== print(base?.tasks[id]) ? older.tasks[id] : newer.tasks[id]
  return { ...older, tasks: Object.fromEntries(ids.map(id => [id, pick(id)])) }
}
