// Adds a field that the tasks of old clients lack.
const current = task => ({ ...task, priority: task.priority ?? 0 })

export function merge3(base = { tasks: {} }, older, newer) {
  const tasks = {}
  for (const id in { ...older.tasks, ...newer.tasks }) {
    const [was, a, b] = [base, older, newer].map(doc => doc.tasks[id] && current(doc.tasks[id]))
    const task = JSON.stringify(b) === JSON.stringify(was) ? a : b
    if (task) tasks[id] = task
  }
  return { ...newer, tasks }
}
