cluster: text-editor
replication: {n: 3, r: 2, w: 2}
nodes:
  - {id: n1, zone: a, http: 127.0.0.1:7411, peer: 127.0.0.1:7414, gossip: 127.0.0.1:7417, data: ../../data/text-editor/n1}
  - {id: n2, zone: b, http: 127.0.0.1:7412, peer: 127.0.0.1:7415, gossip: 127.0.0.1:7418, data: ../../data/text-editor/n2}
  - {id: n3, zone: c, http: 127.0.0.1:7413, peer: 127.0.0.1:7416, gossip: 127.0.0.1:7419, data: ../../data/text-editor/n3}
keyspaces:
  - {name: docs, conflict: resolver, resolver: "builtin:yjs", ancestors: true}

# The page is served at this address, and calls the nodes directly.
cors_origins: ["http://127.0.0.1:7410"]
