# Three nodes on this machine: the smallest cluster that survives the loss of a node.
#
#   dynamo config check configs/local.yaml        validate the file
#   dynamo up -f configs/local.yaml               start all three nodes
#   dynamo serve -f configs/local.yaml --node n1  start one node
#
# Paths are relative to this file; ${NAME} takes an environment variable, $$ is a plain dollar sign.

cluster: demo     # nodes of a cluster with another name are refused
partitions: 256   # slices of the hash ring, a power of two; fixed when the cluster starts for the first time

# Every key is kept on n nodes. A read waits for r of them and a write for w. As r + w > n, a read meets at least one
# node that has the latest acknowledged write. These are the defaults of new keyspaces.
replication: {n: 3, r: 2, w: 2}

# Without secret and tokens the cluster is open to everybody who reaches it, so it may listen on loopback only. To use
# other addresses, uncomment these and set the variables (openssl rand -hex 32 makes a good value):
#
# secret: ${DYNAMO_SECRET}      # authenticates the nodes to each other, and encrypts their traffic
# tls: {dir: certs}             # HTTPS; "dynamo certs" creates the files
# tokens:                       # clients send "Authorization: Bearer ..."
#   - {name: ops, token: "${OPS_TOKEN}", role: admin}                        # admin, write or read
#   - {name: shop, token: "${SHOP_TOKEN}", role: write, keyspaces: [carts]}  # carts only

# A zone is a failure domain: a machine, a rack, a data centre. The copies of a key go to different zones first.
# http is for clients, peer for the other nodes, gossip (TCP and UDP) for failure detection.
nodes:
  - {id: n1, zone: a, http: 127.0.0.1:7101, peer: 127.0.0.1:7201, gossip: 127.0.0.1:7301, data: ../data/n1}
  - {id: n2, zone: b, http: 127.0.0.1:7102, peer: 127.0.0.1:7202, gossip: 127.0.0.1:7302, data: ../data/n2}
  - {id: n3, zone: c, http: 127.0.0.1:7103, peer: 127.0.0.1:7203, gossip: 127.0.0.1:7303, data: ../data/n3}

# Keyspaces that the cluster starts with; later ones are made with "dynamo keyspace create". "default" (last writer wins) is created automatically.
# conflict says what happens to values that were written at the same time:
#   siblings  readers get all of them        lww  the latest one wins
#   resolver  a WebAssembly module merges them: a file, or builtin:NAME
keyspaces:
  - name: carts
    conflict: resolver
    resolver: ../examples/cart-merge/cart.wasm
    ancestors: true   # pass the common ancestor to the resolver, so that removed items stay removed

# Resource limits and timeouts, such as max_value_bytes: 4MiB or request_timeout: 5s; {} = all defaults.
limits: {}
