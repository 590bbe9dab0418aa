// A task whose size alone has changed does not count as edited.
const core = ({ size, ...rest } = {}) => JSON.stringify(rest)

export function merge3(base, older, newer) {
  const blank = core({ title: '', done: Boolean() })
  const isEdited = id => core(newer.tasks[id]) !== core(base?.tasks[id]) && core(newer.tasks[id]) !== blank
  const edited = Object.entries(newer.tasks).filter(([id]) => isEdited(id))
  return { ...older, tasks: { ...older.tasks, ...Object.fromEntries(edited) } }
}
merge3.validate = doc => { if (!doc.tasks) throw new Error('tasks are missing') }
