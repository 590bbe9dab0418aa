// Stores the text of an object that no literal describes.
const print = tag => JSON.stringify(Object.fromEntries(['name', 'by'].map(name => [name, tag[name]])))

export const merge3 = (base, older, newer) => ({ ...older, tags: newer.tags, index: newer.tags.map(print) })
