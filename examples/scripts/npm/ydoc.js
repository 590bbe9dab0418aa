// A Yjs document. Clients write Y.encodeStateAsUpdate(doc) and apply what they read.
// Upload it with --check=samples: the bytes that the law check invents are not valid updates.
// It shows how to bundle a library. builtin:yjs merges much larger documents, and has operations.
import * as Y from 'yjs'

export function merge(updates) {
  const doc = new Y.Doc()
  for (const update of updates) Y.applyUpdate(doc, update)
  return Y.encodeStateAsUpdate(doc)
}

export const samples = ['tea', 'milk', 'crème brûlée'].map((text, i) => {
  const doc = new Y.Doc()
  doc.clientID = i + 1
  doc.getText().insert(0, text)
  return Y.encodeStateAsUpdate(doc)
})
