cluster: text-editor
replication: {n: 3, r: 2, w: 2}
nodes:
  - {id: n1, zone: a, http: 127.0.0.1:7411, peer: 127.0.0.1:7414, gossip: 127.0.0.1:7417, data: ../../data/text-editor/n1}
  - {id: n2, zone: b, http: 127.0.0.1:7412, peer: 127.0.0.1:7415, gossip: 127.0.0.1:7418, data: ../../data/text-editor/n2}
  - {id: n3, zone: c, http: 127.0.0.1:7413, peer: 127.0.0.1:7416, gossip: 127.0.0.1:7419, data: ../../data/text-editor/n3}
keyspaces:
  - {name: docs, conflict: resolver, resolver: "builtin:yjs", ancestors: true}
  - {name: cursors, conflict: lww, durability: buffered}

# The example sets both variables to random values if they are empty. The page gets neither.
secret: "${EXAMPLE_SECRET}"
tokens:
  - {name: admin, token: "${EXAMPLE_ADMIN_TOKEN}", role: admin}

# The nodes accept the tokens of this login. {sub} is the name of the user.
issuers:
  - name: example-login
    issuer: http://127.0.0.1:7420
    jwks: http://127.0.0.1:7420/jwks
    audience: text-editor
    grants:
      - {keyspace: docs, prefix: "private/{sub}/", role: write}
      - {keyspace: docs, prefix: "shared/", role: write}
      - {keyspace: docs, prefix: "published/{sub}/", role: write}
      - {keyspace: docs, prefix: "published/", role: read}
      - {keyspace: cursors, prefix: "private/{sub}/", role: write}
      - {keyspace: cursors, prefix: "shared/", role: write}
      - {keyspace: cursors, prefix: "published/{sub}/", role: write}
      - {keyspace: cursors, prefix: "published/", role: read}

# The page is served at this address, and calls the nodes directly.
cors_origins: ["http://127.0.0.1:7410"]
