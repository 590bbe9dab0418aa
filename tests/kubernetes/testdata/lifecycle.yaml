cluster:
  partitions: 32
  # Requests must not time out on an overloaded machine.
  limits: {request_timeout: 30s, resolver_timeout: 30s, min_free_bytes: 0}
keyspaces:
  - {name: carts, resolver: "builtin:cart"}
auth:
  tokens: [{name: shop, role: write}]
tls: {enabled: true, existingSecret: tls, http: accept}
backup: {enabled: true, existingClaim: backups}
log: {format: text}
jobs: {check: {retryFor: 5m}}
# These only shorten the test.
preStopSeconds: 1
probes:
  startup: {periodSeconds: 1}
  readiness: {periodSeconds: 1, failureThreshold: 3}
