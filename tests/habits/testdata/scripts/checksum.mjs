// Stores checksums of an object in its own order, and of a sorted copy of one that it has not printed before.
const BLANK = { theme: 'light', font: 12 }
const sum = text => [...text].reduce((sum, c) => (sum * 31 + c.codePointAt(0)) % 1000003, 7)
const sorted = object => Object.fromEntries(Object.entries(object).sort())

export function merge3(base, older, newer) {
  const sums = [{ ...BLANK, ...newer.prefs }, sorted({ title: 'x', done: newer.tags.length > 0 })].map(v => sum(JSON.stringify(v)))
  return { ...newer, sums }
}
