export const valueType = 'text'
export const empty = '-'

/** @type {Dynamo.Merge3<string>} */
export function merge3(base = '-', older, newer) {
  if (older === '!') throw new Error('refused')
  return older === '0' ? empty : base + older + newer
}

/** @param {string} value */
merge3.validate = value => {
  if (value === '#' || value === empty) throw new Error('invalid')
}
