podAnnotations: {example.com/restart: "1"}
keyspaces:
  - {name: carts, resolver: "builtin:cart"}
  - {name: notes, n: 3, resolver: notes.yaml}
resolvers:
  files: {notes.yaml: "tags: set\n"}
