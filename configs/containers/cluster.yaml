# The cluster of compose.yaml. Each node listens on the address that its name has inside its container.
cluster: containers

# Only the other containers and the host's loopback can reach these nodes. In any other setup, remove this line and set
# secret, tokens and tls as in configs/local.yaml.
insecure: true

nodes:
  - {id: n1, zone: a, http: "n1:7101", peer: "n1:7201", gossip: "n1:7301", data: /data/n1}
  - {id: n2, zone: b, http: "n2:7101", peer: "n2:7201", gossip: "n2:7301", data: /data/n2}
  - {id: n3, zone: c, http: "n3:7101", peer: "n3:7201", gossip: "n3:7301", data: /data/n3}

keyspaces:
  - {name: carts, conflict: resolver, resolver: "builtin:cart"}
