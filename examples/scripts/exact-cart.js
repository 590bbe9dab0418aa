// A cart in which concurrent changes add up. To remove an item, leave it out.
export function merge(carts, { ancestor, isNew }) {
  const sides = carts.map(itemsOf)
  const before = itemsOf(ancestor ?? empty)
  const items = new Map()
  for (const sku of new Set(sides.flatMap(side => [...side.keys()]))) {
    const counts = sides.map(side => side.get(sku) ?? 0)
    const n = ancestor || isNew ? counts[0] - (before.get(sku) ?? 0) + counts[1] : Math.max(...counts)
    const removed = before.has(sku) && sides.some(side => !side.has(sku))
    if (n > 0 || !removed) items.set(sku, Math.max(n, 0))
  }
  return mergeFields(carts, ancestor, { items })
}

// Clients can send any JSON. Throwing refuses a value that is not a cart.
function itemsOf(cart) {
  if (!isObject(cart?.items)) throw new Error('items must be an object')
  const items = new Map(Object.entries(cart.items))
  for (const [sku, n] of items)
    if (!isCount(n)) throw new Error(`invalid quantity of ${sku}`)
  return items
}

const isObject = v => typeof v === 'object' && v !== null && !(Array.isArray(v) && v.length) // PHP writes [] for {}
const isCount = n => Number.isSafeInteger(n) && n >= 0

// A delete merges like an empty cart.
export const empty = { items: {} }

export function update(cart = empty, op) {
  if (!isObject(op?.add)) throw new Error('expected {"add":{SKU:quantity}}')
  const items = itemsOf(cart)
  for (const [sku, n] of Object.entries(op.add)) {
    const sum = (items.get(sku) ?? 0) + n
    if (!isCount(n) || !isCount(sum)) throw new Error(`invalid quantity of ${sku}`)
    items.set(sku, sum)
  }
  return { ...cart, items }
}

export const samples = [
  { items: { tea: 1, milk: 2 } },
  { items: { tea: 3 } },
  { items: { milk: 0, bread: 1 } },
]

export const operations = [{ add: { tea: 1 } }, { add: { milk: 2 } }]
