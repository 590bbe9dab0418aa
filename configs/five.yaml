# Five nodes in three zones on this machine: enough to lose two of them and to watch fallbacks, hinted handoff and joining.
# configs/local.yaml explains every line of such a file. The ports differ from there, so both clusters can run at once:
#
#   dynamo up -f configs/five.yaml
#   curl -X PUT --data hello http://127.0.0.1:7111/v1/kv/default/greeting

cluster: five
partitions: 256

# Three copies on five nodes: each key has its own three, and the other two are fallbacks for those that are down.
replication: {n: 3, r: 2, w: 2}

# The replicas of a key go to different zones, so n3, the only node in zone c, stores every key.
# A higher weight (1 to 1000) gives a node a larger share of the partitions.
nodes:
  - {id: n1, zone: a, weight: 1, http: 127.0.0.1:7111, peer: 127.0.0.1:7211, gossip: 127.0.0.1:7311, data: ../data/five/n1}
  - {id: n2, zone: b, weight: 1, http: 127.0.0.1:7112, peer: 127.0.0.1:7212, gossip: 127.0.0.1:7312, data: ../data/five/n2}
  - {id: n3, zone: c, weight: 1, http: 127.0.0.1:7113, peer: 127.0.0.1:7213, gossip: 127.0.0.1:7313, data: ../data/five/n3}
  - {id: n4, zone: a, weight: 1, http: 127.0.0.1:7114, peer: 127.0.0.1:7214, gossip: 127.0.0.1:7314, data: ../data/five/n4}
  - {id: n5, zone: b, weight: 1, http: 127.0.0.1:7115, peer: 127.0.0.1:7215, gossip: 127.0.0.1:7315, data: ../data/five/n5}

keyspaces:
  # Shopping carts that were changed in two places at once are merged.
  - {name: carts, conflict: resolver, resolver: ../examples/cart-merge/cart.wasm}
  # Every write is on all three disks before it is acknowledged, and any single copy may serve a read.
  - {name: settings, conflict: lww, r: 1, w: 3}
  # Readers get all concurrent values and merge them themselves.
  - {name: notes, conflict: siblings}
