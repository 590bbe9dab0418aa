// Nobody has approved the result of two concurrent edits, so such a merge withdraws the approval.
export function merge3(base = {}, older, newer) {
  const merged = mergeFields([older, newer], base, {})
  if (!same(older, base) && !same(newer, base)) merged.approvedBy = null
  return merged
}

const same = (a, b) => JSON.stringify(a) === JSON.stringify(b)

export const samples = [
  { amount: 1, approvedBy: null, title: 'taxi' },
  { amount: 2, approvedBy: null, title: 'hotel' },
]
