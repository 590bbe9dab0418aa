// A count whose values must match a JSON Schema. Ajv compiles the schema once, when the script is loaded.
import Ajv from 'ajv'

const ajv = new Ajv()
const isValid = ajv.compile({
  type: 'object',
  properties: {
    count: { type: 'integer', minimum: -1e15, maximum: 1e15 },
    supplier: { type: 'object', properties: { name: { type: 'string' } } },
  },
  required: ['count'],
})

/** @type {Dynamo.ValidatedMerge3<{ count: number }>} */
export const merge3 = (base = empty, older, newer) =>
  mergeFields([older, newer], base, { count: older.count + newer.count - base.count })

merge3.validate = value => {
  if (!isValid(value)) throw new Error(ajv.errorsText(isValid.errors))
}

export const empty = { count: 0 }
export const samples = [{ count: 1 }, { count: 4, supplier: { name: 'Ann' } }]
