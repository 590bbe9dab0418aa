// A person decides the conflicts of a closed poll.
export function merge3(base = { votes: 0 }, older, newer) {
  if (JSON.stringify(older) === JSON.stringify(base)) return newer
  if (older.closed || newer.closed) throw new Error('the poll is closed')
  return mergeFields([older, newer], base, { votes: older.votes + newer.votes - base.votes })
}

export const samples = [{ votes: 5 }, { votes: 6 }, { votes: 7 }]
