# The cluster of "make demo", which keeps its data in a temporary directory, and takes other ports if these are in use.
# It has no keyspaces, because the demo shows how a resolver is uploaded.

cluster: demo
partitions: 64

nodes:
  - {id: n1, zone: a, http: 127.0.0.1:7131, peer: 127.0.0.1:7231, gossip: 127.0.0.1:7331, data: ../../data/demo/n1}
  - {id: n2, zone: b, http: 127.0.0.1:7132, peer: 127.0.0.1:7232, gossip: 127.0.0.1:7332, data: ../../data/demo/n2}
  - {id: n3, zone: c, http: 127.0.0.1:7133, peer: 127.0.0.1:7233, gossip: 127.0.0.1:7333, data: ../../data/demo/n3}
