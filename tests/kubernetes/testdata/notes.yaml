keyspaces:
  - {name: carts}
  - {name: notes, n: 3, resolver: notes.yaml}
resolvers:
  files: {notes.yaml: "tags: set\n"}
