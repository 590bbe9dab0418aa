cluster: express-session
nodes:
  - {id: n1, zone: a, http: 127.0.0.1:7431, peer: 127.0.0.1:7434, gossip: 127.0.0.1:7437, data: ../../data/express-session/n1}
  - {id: n2, zone: b, http: 127.0.0.1:7432, peer: 127.0.0.1:7435, gossip: 127.0.0.1:7438, data: ../../data/express-session/n2}
  - {id: n3, zone: c, http: 127.0.0.1:7433, peer: 127.0.0.1:7436, gossip: 127.0.0.1:7439, data: ../../data/express-session/n3}
keyspaces:
  - {name: sessions, resolver: rules.yaml, strict: true}
