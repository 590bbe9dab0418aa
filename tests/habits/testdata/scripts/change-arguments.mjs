// Applies the newer side's changes to the older side in place.
export function merge3(base = { tasks: {} }, older, newer) {
  for (const [id, task] of Object.entries(newer.tasks)) {
    if (JSON.stringify(task) !== JSON.stringify(base.tasks[id])) older.tasks[id] = task
    delete base.tasks[id]
  }
  for (const removed in base.tasks) delete older.tasks[removed]
  return older
}
