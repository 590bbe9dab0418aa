# Example of a cluster on three machines. Copy it to cluster.yaml, which is the same on all of them, and fill in your addresses.
#
#   dynamo config check cluster.yaml
#   dynamo serve -f cluster.yaml --node n1     or, from the Debian package: systemctl enable --now dynamo@n1

cluster: example

# Required for nodes that other machines can reach. Create each file once, with "openssl rand -hex 32 > FILE", and copy it
# next to cluster.yaml on every machine. "systemctl reload dynamo@n1" reads them again.
secret_file: secret
tokens:
  - {name: ops, token_file: ops.token, role: admin}
  - {name: prometheus, token_file: prometheus.token, role: read}   # for /metrics

# Also required. "dynamo certs -f cluster.yaml certs" creates the certificates. Behind a proxy that ends TLS, write {http: off}.
tls: {dir: certs}

# http is for clients, peer and gossip (TCP and UDP) for the other nodes. The copies of a key go to different zones first.
nodes:
  - {id: n1, zone: a, http: 192.0.2.1:7101, peer: 192.0.2.1:7201, gossip: 192.0.2.1:7301, data: /var/lib/dynamo/n1}
  - {id: n2, zone: b, http: 192.0.2.2:7101, peer: 192.0.2.2:7201, gossip: 192.0.2.2:7301, data: /var/lib/dynamo/n2}
  - {id: n3, zone: c, http: 192.0.2.3:7101, peer: 192.0.2.3:7201, gossip: 192.0.2.3:7301, data: /var/lib/dynamo/n3}

# Shopping carts that were changed in two places at once are merged by a resolver that comes with the binary.
keyspaces:
  - {name: carts, conflict: resolver, resolver: "builtin:cart"}
