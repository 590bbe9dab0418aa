// Compares without JSON.stringify. Until version 2, the default was { font: 10, theme: 'dark' }.
const DEFAULTS = { theme: 'light', font: 12 }
const isDefault = prefs => String(Object.entries(prefs)) === String(Object.entries(DEFAULTS))

export const merge3 = (base, older, newer) => ({ ...newer, prefs: isDefault(newer.prefs) ? older.prefs : newer.prefs })
