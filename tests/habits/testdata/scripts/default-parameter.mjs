// The sides of a new key are compared with a default whose fields are not sorted.
const same = (a, b) => String(Object.entries(a)) === String(Object.entries(b))

export const merge3 = (base = { prefs: { theme: 'light', font: 12 } }, older, newer) =>
  ({ ...newer, prefs: same(newer.prefs, base.prefs) ? older.prefs : newer.prefs })
