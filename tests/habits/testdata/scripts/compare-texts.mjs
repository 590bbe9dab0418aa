// Each task takes the side that has changed it.
const same = (a, b) => JSON.stringify(a) === JSON.stringify(b)

export function merge3(base = { tasks: {} }, older, newer) {
  const tasks = {}
  for (const id in { ...older.tasks, ...newer.tasks }) {
    const task = same(newer.tasks[id], base.tasks[id]) ? older.tasks[id] : newer.tasks[id]
    if (task) tasks[id] = task
  }
  return { ...newer, tasks }
}
