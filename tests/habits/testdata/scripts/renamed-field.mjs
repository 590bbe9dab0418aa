// Converts all arguments before it compares them. Some tasks are converted already.
function current(task) {
  if (!('size' in task)) return task
  const { size, ...rest } = task
  return { ...rest, effort: size }
}

export function merge3(base = { tasks: {} }, older, newer) {
  const tasks = {}
  for (const id in { ...older.tasks, ...newer.tasks }) {
    const [was, a, b] = [base, older, newer].map(doc => doc.tasks[id] && current(doc.tasks[id]))
    const task = JSON.stringify(b) === JSON.stringify(was) ? a : b
    if (task) tasks[id] = task
  }
  return { ...newer, tasks }
}
