# The cluster inside a virtual machine.
cluster: vm
partitions: 16
secret: the-secret-of-the-test-cluster-in-a-vm
tokens:
  - {name: ops, token_file: ops.token, role: admin}
limits: {request_timeout: 30s, resolver_timeout: 30s}
nodes:
  - {id: n1, http: "127.0.0.1:7101", peer: "127.0.0.1:7201", gossip: "127.0.0.1:7301", data: /var/lib/dynamo/n1}
  - {id: n2, http: "127.0.0.1:7102", peer: "127.0.0.1:7202", gossip: "127.0.0.1:7302", data: /var/lib/dynamo/n2}
  - {id: n3, http: "127.0.0.1:7103", peer: "127.0.0.1:7203", gossip: "127.0.0.1:7303", data: /var/lib/dynamo/n3}
