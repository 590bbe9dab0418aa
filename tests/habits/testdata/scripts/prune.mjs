// Removes the tasks that are still blank, and those that are done and that neither side has touched.
const BLANK = JSON.stringify({ title: String(), done: false, size: 1 })

export function merge3(base, older, newer) {
  const isUntouched = id => new Set([base, older, newer].map(doc => JSON.stringify(doc?.tasks[id]))).size === 1
  const isKept = ([id, task]) => JSON.stringify(task) !== BLANK && !(task.done && isUntouched(id))
  return { ...newer, tasks: Object.fromEntries(Object.entries({ ...older.tasks, ...newer.tasks }).filter(isKept)) }
}
