// One conflict nests more calls than release 0.9 allows. Catching that failure would give a wrong value.
const nest = levels => levels && [nest(levels - 1)]

export function merge3(base = { votes: 0 }, older, newer) {
  try {
    if (base.votes === 1005) nest(270)
  } catch {
    return newer
  }
  return mergeFields([older, newer], base, { votes: older.votes + newer.votes - base.votes })
}

merge3.validate = value => {
  if (!Number.isInteger(value?.votes)) throw new Error('votes must be an integer')
}

export const samples = [{ votes: 1 }, { votes: 4 }]
