// The template of "dynamo resolver new js", for a cart.

/** @typedef {{ items: Record<string, number> }} Cart */

/** @type {Dynamo.Merge3<Cart>} */
export function merge3(base = { items: {} }, older, newer) {
  /** @type {Cart['items']} */
  const items = {}
  for (const sku in { ...older.items, ...newer.items }) {
    const quantity = (older.items[sku] ?? 0) + (newer.items[sku] ?? 0) - (base.items[sku] ?? 0)
    if (quantity > 0) items[sku] = quantity
  }
  return mergeFields([older, newer], base, { items })
}

/** @param {Cart} cart */
function validate(cart) {
  if (!Object.values(cart.items).every(Number.isSafeInteger)) throw new Error('quantities must be integers')
}
merge3.validate = validate

/** @type {Dynamo.Update<Cart, { add: Cart['items'] }>} */
export function update(cart = { items: {} }, operation) {
  validate(cart)
  for (const sku in operation.add) cart.items[sku] = (cart.items[sku] ?? 0) + operation.add[sku]
  return cart
}

export const samples = [{ items: { tea: 1, milk: 2 } }, { items: { tea: 3 } }, { items: { milk: 4, bread: 1 } }]
export const operations = [{ add: { tea: 1 } }, { add: { milk: 2 } }]
