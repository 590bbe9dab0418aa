cluster: shopping-list
replication: {n: 3, r: 2, w: 2}
nodes:
  - {id: n1, zone: a, http: 127.0.0.1:7401, peer: 127.0.0.1:7404, gossip: 127.0.0.1:7407, data: ../../data/shopping-list/n1}
  - {id: n2, zone: b, http: 127.0.0.1:7402, peer: 127.0.0.1:7405, gossip: 127.0.0.1:7408, data: ../../data/shopping-list/n2}
  - {id: n3, zone: c, http: 127.0.0.1:7403, peer: 127.0.0.1:7406, gossip: 127.0.0.1:7409, data: ../../data/shopping-list/n3}
keyspaces:
  - {name: lists, conflict: resolver, resolver: rules.yaml, ancestors: true}

# The example sets both variables to random values if they are empty. The page gets neither.
secret: "${EXAMPLE_SECRET}"
tokens:
  - {name: admin, token: "${EXAMPLE_ADMIN_TOKEN}", role: admin}

# The nodes accept the tokens of this login. {sub} is the name of the user.
issuers:
  - name: example-login
    issuer: http://127.0.0.1:7421
    jwks: http://127.0.0.1:7421/jwks
    audience: shopping-list
    grants:
      - {keyspace: lists, prefix: "{sub}/", role: write}

# The page is served at this address, and calls the nodes directly.
cors_origins: ["http://127.0.0.1:7400"]
