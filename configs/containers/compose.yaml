# Three nodes in containers, to try it on one machine:
#
#   docker compose -f configs/containers/compose.yaml up --build
#   curl -X PUT localhost:7101/v1/kv/default/hello -d world
#   curl localhost:7103/v1/kv/default/hello
#
# Ports are published on the loopback address of the host only, because the cluster has no secret and no tokens.
name: dynamo

x-node: &node
  image: dynamo
  pull_policy: never # the image is built locally, with n1
  restart: unless-stopped
  stop_grace_period: 20s # a node takes up to 10 s
  networks: [nodes]

services:
  n1:
    <<: *node
    build: {context: ../.., dockerfile: configs/containers/Containerfile}
    hostname: n1
    command: [serve, -f, /etc/dynamo/cluster.yaml, --node, n1]
    environment: {DYNAMO_ENDPOINT: "http://n1:7101"}
    ports: ["127.0.0.1:7101:7101"]
    volumes: ["./cluster.yaml:/etc/dynamo/cluster.yaml:ro", "n1:/data"]
  n2:
    <<: *node
    hostname: n2
    command: [serve, -f, /etc/dynamo/cluster.yaml, --node, n2]
    environment: {DYNAMO_ENDPOINT: "http://n2:7101"}
    ports: ["127.0.0.1:7102:7101"]
    volumes: ["./cluster.yaml:/etc/dynamo/cluster.yaml:ro", "n2:/data"]
  n3:
    <<: *node
    hostname: n3
    command: [serve, -f, /etc/dynamo/cluster.yaml, --node, n3]
    environment: {DYNAMO_ENDPOINT: "http://n3:7101"}
    ports: ["127.0.0.1:7103:7101"]
    volumes: ["./cluster.yaml:/etc/dynamo/cluster.yaml:ro", "n3:/data"]

networks:
  nodes: {}

volumes:
  n1: {}
  n2: {}
  n3: {}
