// Builds an object field by field, and looks whether a side has exactly that.
export function merge3(base, older, newer) {
  const prefs = {}
  for (const name of ['theme', 'font']) prefs[name] = (newer.prefs[name] === base?.prefs[name] ? older : newer).prefs[name]
  return { ...newer, prefs, isSeen: [older, newer].some(side => JSON.stringify(side.prefs) === JSON.stringify(prefs)) }
}
