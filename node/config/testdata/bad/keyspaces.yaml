clustr: demo
replication: {n: 3, r: 4, w: 0}
nodes:
  - {id: n1, http: a:1, peer: a:2, gossip: a:3, data: n1}
  - {id: n2, http: b:1, peer: b:2, gossip: b:3, data: n2}
  - {id: n3, http: c:1, peer: c:2, gossip: c:3, data: n3}
keyspaces:
  - {name: Carts}
  - {name: a, n: 4}
  - {name: a, n: 2, r: 3}
  - {name: b, conflict: resolver}
  - {name: c, resolver: ../x.wasm, conflict: siblings}
  - {name: d, conflict: resolvr, resolver: x}
  - {name: e, conflict: resolver, resolver: "builtin:"}
  - {name: f, durability: fsync, ancestors: maybe}
  - {name: g, max_value_bytes: 17MiB}
  - {name: h, n: two, r: 9}
  - {name: i, max_value_bytes: 1.5MiB}
  - {conflict: lww}
