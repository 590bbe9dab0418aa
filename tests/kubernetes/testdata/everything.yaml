# Turns on every optional part of the chart.
replicaCount: 5
commonLabels: {team: shop}
podLabels: {tier: data}
cluster:
  replication: {n: 3, r: 2, w: 2}
  limits: {max_value_bytes: 4194304, request_timeout: 5s}
  corsOrigins: ["https://shop.example.com"]
keyspaces:
  - {name: carts, resolver: "builtin:cart"}
  - {name: notes, n: 4, resolver: notes.yaml, ttl: 30m}
resolvers:
  files: {notes.yaml: "likes: sum\n"}
auth:
  tokens: [{name: shop, role: write, keyspaces: [carts]}]
  issuers:
    - {name: app, keyspaces: [notes]}
    - name: login
      issuer: https://login.example.com
      audience: shop
      jwks: https://login.example.com/keys
      grants: [{keyspace: carts, prefix: "{sub}/", role: write}, {keyspace: notes, prefix: "", role: read}]
tls:
  enabled: true
  certManager: {enabled: true, extraDnsNames: [db.example.com]}
resources: {limits: null}
networkPolicy:
  enabled: true
  clients: [{podSelector: {matchLabels: {app: shop}}}]
tolerations: [{key: storage, operator: Exists}]
extraEnv: [{name: EXAMPLE, value: "1"}]
backup: {enabled: true, s3Url: "s3://backups/shop", s3Endpoint: "https://s3.example.com", credentialsSecret: s3}
metrics:
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
  prometheusRule: {enabled: true}
ingress:
  enabled: true
  host: db.example.com
  className: nginx
  tlsSecret: db-tls
  annotations: {nginx.ingress.kubernetes.io/proxy-body-size: 64m}
extraVolumes: [{name: company-ca, configMap: {name: company-ca}}]
extraVolumeMounts: [{name: company-ca, mountPath: /etc/company}]
