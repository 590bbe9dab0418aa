cluster: shopping-list
replication: {n: 3, r: 2, w: 2}
nodes:
  - {id: n1, zone: a, http: 127.0.0.1:7401, peer: 127.0.0.1:7404, gossip: 127.0.0.1:7407, data: ../../data/shopping-list/n1}
  - {id: n2, zone: b, http: 127.0.0.1:7402, peer: 127.0.0.1:7405, gossip: 127.0.0.1:7408, data: ../../data/shopping-list/n2}
  - {id: n3, zone: c, http: 127.0.0.1:7403, peer: 127.0.0.1:7406, gossip: 127.0.0.1:7409, data: ../../data/shopping-list/n3}
keyspaces:
  - {name: lists, conflict: resolver, resolver: rules.yaml, ancestors: true}

# The page is served at this address, and calls the nodes directly.
cors_origins: ["http://127.0.0.1:7400"]
