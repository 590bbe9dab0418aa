// Fills in defaults for some arguments, and not for others.
const font = 12
const withDefaults = prefs => ({ theme: 'light', font, ...prefs })

export function merge3(base, older, newer) {
  const hasChanged = JSON.stringify(withDefaults(base?.prefs)) !== JSON.stringify(newer.prefs)
  return { ...older, prefs: withDefaults(hasChanged ? newer.prefs : older.prefs) }
}
