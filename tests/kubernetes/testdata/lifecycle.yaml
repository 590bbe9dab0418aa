image: {pullPolicy: Never}
cluster:
  partitions: 32
  limits: {resolver_timeout: 30s, min_free_bytes: 0}
keyspaces:
  # The test uploads its resolver, which every later upgrade must keep.
  - {name: carts}
auth:
  tokens: [{name: shop, role: write}, {name: plain, role: write}]
tls: {enabled: true, existingSecret: tls, http: accept}
backup: {enabled: true, suspend: true, existingClaim: backups}
log: {format: text}
jobs: {check: {retryFor: 5m}}
# Five pods must fit on a small machine.
resources: {requests: {cpu: 50m, memory: 256Mi}}
# The kubelet of a failed machine would not restart the silent pod either.
probes: {liveness: {failureThreshold: 18}}
