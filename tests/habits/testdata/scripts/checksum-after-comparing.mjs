// Compares an object, and then stores its checksum with sorted names, in the way that the manual shows.
const sum = text => [...text].reduce((sum, c) => (sum * 31 + c.codePointAt(0)) % 1000003, 7)

export function merge3(base = { prefs: { theme: 'light', font: 12 } }, older, newer) {
  const { prefs } = JSON.stringify(newer.prefs) === JSON.stringify(base.prefs) ? older : newer
  return { ...newer, prefs, sum: sum(JSON.stringify(prefs, Object.keys(prefs).sort())) }
}
