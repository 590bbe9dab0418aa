// Fills in defaults with Object.assign. Another constant has the same names in another order.
const LARGE = { font: 14.5, theme: 'dark' }
const DEFAULTS = { theme: 'light', font: 12 }

export function merge3(base, older, newer) {
  const isDefault = JSON.stringify(newer.prefs) === JSON.stringify(DEFAULTS)
  const prefs = Object.assign({}, DEFAULTS, isDefault ? older.prefs : newer.prefs)
  return { ...newer, prefs, isLarge: prefs.font === LARGE.font }
}
