// A right resolver, and the bugs of TestBugs. The test defines bug, returnsEarly and samples. main.go is the same in Go.

const same = (a, b) => JSON.stringify(a) === JSON.stringify(b)
const pick = (base, older, newer) => (newer !== base ? newer : older)

const withEarlyReturns = merge => (base, older, newer) => {
  if (returnsEarly && same(older, base)) return newer
  if (returnsEarly && same(newer, base)) return older
  return merge(base, older, newer)
}

// isKept decides whether a member of a map or list stays, given which of the three values have it.
function isKept(kind, inBase, inOlder, inNewer) {
  if (bug === `${kind}-removal-returns`) return true
  if (bug === `${kind}-addition-lost` && !inNewer) return false
  return !inBase || (inOlder && inNewer)
}

function mergeTitle(base, older, newer) {
  if (bug === 'newer-overwrites') return newer
  if (bug === 'older-wins') return pick(base, newer, older)
  if (bug === 'cleared-text-returns' && pick(base, older, newer) === '') return base
  if (bug === 'cuts-text') return pick(base, older, newer).slice(0, 16)
  return pick(base, older, newer)
}

function mergeGold(base, older, newer) {
  if (bug === 'count-ignores-base') return older + newer
  if (bug === 'count-has-wrong-sign') return Math.max(0, newer - older + base)
  if (bug === 'count-wraps') return (older + newer - base) >>> 0
  if (bug === 'equal-changes-count-once' && older === newer) return newer
  if (bug === 'count-is-overwritten') return pick(base, older, newer)
  return Math.max(0, older + newer - base)
}

const mergeStyle = withEarlyReturns((base = {}, older, newer) => {
  const style = mergeFields([older, newer], base)
  if (bug === 'forgets-nested-field') delete style.color
  return style
})

function mergeLabels(base, older, newer) {
  const names = Object.keys({ ...older, ...newer }).filter(name => isKept('map', name in base, name in older, name in newer))
  return Object.fromEntries(names.map(name => [name, pick(base[name], older[name], newer[name]) ?? older[name] ?? newer[name]]))
}

function mergeTags(base, older, newer) {
  const all = bug === 'list-repeats' ? [...older, ...newer] : [...new Set([...older, ...newer])]
  return all.filter(tag => isKept('list', base.includes(tag), older.includes(tag), newer.includes(tag))).sort()
}

const mergeItem = withEarlyReturns((base = { qty: 0 }, older, newer) => {
  const item = mergeFields([older, newer], base, { qty: older.qty + newer.qty - base.qty })
  if (bug === 'forgets-field-of-element') delete item.note
  return item
})

function mergeItems(...lists) {
  const ids = [...new Set(lists.flat().map(item => item.id))].sort()
  return ids.flatMap(id => {
    const [base, older, newer] = lists.map(list => list.find(item => item.id === id))
    if (older && newer) return [mergeItem(base, older, newer)]
    return base ? [] : [older ?? newer]
  })
}

const mergeTasks = withEarlyReturns((base, older, newer) => {
  const each = (name, merge) => merge(base[name], older[name], newer[name])
  const items = each('items', mergeItems)
  const task = mergeFields([older, newer], base, {
    title: each('title', mergeTitle),
    account: bug === 'rounds-id' ? Math.fround(each('account', pick)) : each('account', pick),
    gold: each('gold', mergeGold),
    style: each('style', mergeStyle),
    labels: each('labels', mergeLabels),
    tags: each('tags', mergeTags),
    items,
    total: bug === 'total-is-stale' ? each('total', pick) : items.reduce((sum, item) => sum + item.qty, 0),
  })
  if (bug === 'forgets-field') delete task.owner
  if (bug === 'forgets-flag') delete task.done
  return task
})

export const merge3 = (base = { title: '', gold: 0, labels: {}, tags: [], items: [] }, older, newer) => mergeTasks(base, older, newer)
