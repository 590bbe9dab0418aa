# The cluster of "cart-merge replay --aged". Its settle_after is two minutes instead of 25 hours, so that
# carts soon become older than the version log. Do not use such limits in production: a network partition
# that outlasts settle_after ends in conflicts.

cluster: aged
partitions: 64
replication: {n: 3, r: 2, w: 2}

limits: {context_lifetime: 90s, settle_after: 2m}

nodes:
  - {id: n1, zone: a, http: 127.0.0.1:7121, peer: 127.0.0.1:7221, gossip: 127.0.0.1:7321, data: ../../data/aged/n1}
  - {id: n2, zone: b, http: 127.0.0.1:7122, peer: 127.0.0.1:7222, gossip: 127.0.0.1:7322, data: ../../data/aged/n2}
  - {id: n3, zone: c, http: 127.0.0.1:7123, peer: 127.0.0.1:7223, gossip: 127.0.0.1:7323, data: ../../data/aged/n3}
  - {id: n4, zone: d, http: 127.0.0.1:7124, peer: 127.0.0.1:7224, gossip: 127.0.0.1:7324, data: ../../data/aged/n4}
  - {id: n5, zone: e, http: 127.0.0.1:7125, peer: 127.0.0.1:7225, gossip: 127.0.0.1:7325, data: ../../data/aged/n5}
