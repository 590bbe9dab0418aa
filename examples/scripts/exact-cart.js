// A cart in which concurrent changes add up. To remove an item, leave it out.
export function merge(carts, { ancestor, isNew }) {
  const sides = carts.map(cart => new Map(Object.entries(cart.items)))
  const before = new Map(Object.entries(ancestor?.items ?? {}))
  const items = new Map()
  for (const sku of new Set(sides.flatMap(side => [...side.keys()]))) {
    const counts = sides.map(side => side.get(sku) ?? 0)
    if (!counts.every(isCount)) throw new Error(`invalid quantity of ${sku}`)
    const n = ancestor || isNew ? counts[0] - (before.get(sku) ?? 0) + counts[1] : Math.max(...counts)
    const removed = before.has(sku) && sides.some(side => !side.has(sku))
    if (n > 0 || !removed) items.set(sku, Math.max(n, 0))
  }
  return mergeFields(carts, ancestor, { items })
}

const isCount = n => Number.isSafeInteger(n) && n >= 0

// A delete merges like an empty cart.
export const empty = { items: {} }

export function update(cart = empty, op) {
  if (!op.add) throw new Error('expected {"add":{SKU:quantity}}')
  const items = new Map(Object.entries(cart.items))
  for (const [sku, n] of Object.entries(op.add)) {
    if (!isCount(n)) throw new Error(`invalid quantity of ${sku}`)
    items.set(sku, (items.get(sku) ?? 0) + n)
  }
  return { ...cart, items }
}

export const samples = [
  { items: { tea: 1, milk: 2 } },
  { items: { tea: 3 } },
  { items: { milk: 0, bread: 1 } },
]

export const operations = [{ add: { tea: 1 } }, { add: { milk: 2 } }]
