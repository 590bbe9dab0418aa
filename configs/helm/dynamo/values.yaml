# docs/kubernetes.md explains installation, upgrades, scaling and backups.

# Number of nodes. Change it with "helm upgrade", not with "kubectl scale".
replicaCount: 3

image:
  # Build the image from configs/containers/Containerfile, and push it to your registry.
  repository: dynamo
  # The default is the chart's appVersion. Quote it: YAML reads 0.10 as the number 0.1, which the chart refuses.
  tag: ""
  # "sha256:...", in place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
# Labels for all objects.
commonLabels: {}

# Settings of the cluster file; see docs/reference/configuration.md. Name, ID and partitions are fixed at the first start.
# Only upgrades check "cluster" and "keyspaces". Before an installation, run "dynamo config check" on the cluster file
# in the output of "helm template".
cluster:
  # The default is the name of the StatefulSet.
  name: ""
  # 32 hexadecimal digits. The default is derived from the namespace and the name.
  id: ""
  # Found a cluster if all of the first pods have empty volumes. Set it to false after the installation,
  # and the pods wait for their data even then.
  bootstrap: true
  partitions: 256
  # Defaults of new keyspaces, such as {n: 3, r: 2, w: 2}.
  replication: {}
  # Such as {max_value_bytes: 4MiB}.
  limits: {}
  corsOrigins: []

# Keyspaces as in the cluster file. A resolver is builtin:NAME, or the name of a file in "resolvers".
# A keyspace without "conflict" and "resolver" keeps a resolver that you upload.
keyspaces: []
#  - {name: carts, conflict: resolver, resolver: "builtin:cart"}
#  - {name: notes, conflict: resolver, resolver: notes.yaml}

resolvers:
  # Scripts and merge rules by file name, for example from --set-file 'resolvers.files.cart\.js=cart.js'.
  files: {}
  # WebAssembly modules by file name, in base64. All files together must stay below 1 MiB.
  binaryFiles: {}
  # A ConfigMap with the files, in place of the two settings above.
  existingConfigMap: ""

auth:
  # A Secret with the keys cluster-secret, admin-token, NAME-token for each of the tokens below,
  # NAME-key for each of the issuers without jwks, and metrics-token unless metrics.public is true.
  # Without it, the chart generates one. Set it if you render the chart with "helm template" or Argo CD,
  # which would generate new values each time.
  existingSecret: ""
  # Tokens besides "admin".
  tokens: []
  #  - {name: shop, role: write, keyspaces: [carts]}
  # Issuers of signed tokens for users, as in the cluster file. One without jwks gets a key in the Secret.
  issuers: []
  #  - {name: app, keyspaces: [docs]}
  #  - name: login
  #    issuer: https://login.example.com
  #    audience: shop
  #    jwks: https://login.example.com/keys
  #    grants: [{keyspace: carts, prefix: "users/{sub}/", role: write}]

tls:
  # To run without certificates, behind a service mesh for example, set this to false and http to "off".
  enabled: true
  # A Secret with ca.crt, tls.crt and tls.key. docs/kubernetes.md lists the names that the certificate needs.
  # Without it and certManager, the chart generates one. Set one of them if you use "helm template" or Argo CD.
  existingSecret: ""
  certManager:
    enabled: false
    # An issuer that fills in ca.crt, such as {kind: ClusterIssuer, name: internal}. By default the chart creates a CA.
    issuerRef: {}
    duration: 2160h
    renewBefore: 720h
    extraDnsNames: []
  # "accept" also allows connections without certificates, while a running cluster moves to TLS. http can also be "off".
  peers: require
  http: require

persistence:
  # To remember a day of writes, each of three nodes needs 250 MB for each update a second. So 10Gi suffices for 40 a
  # second; at 500, the nodes remember only about two hours. See docs/deployment.md.
  # Kubernetes does not allow changing these three in an existing StatefulSet; see docs/kubernetes.md.
  size: 10Gi
  storageClass: ""
  annotations: {}
  retentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain

# The caches of a node grow until its Go heap is 60 % of the memory limit, or all of the request if there is no limit.
# Resolvers and their compiler get shares of the same limit, and need no extra memory; see docs/reference/capacity.md#memory.
resources:
  requests:
    cpu: 500m
    memory: 2Gi
  limits:
    memory: 2Gi

log:
  level: info
  format: json
extraArgs: []
extraEnv: []
# For the nodes, the Jobs that read the cluster file, and backups to S3. Jobs get only the mounts of extraVolumes.
extraVolumes: []
extraVolumeMounts: []

service:
  type: ClusterIP
  port: 7101
  annotations: {}

# For clients outside Kubernetes. Any controller must pass responses on without buffering, allow 330 s of silence,
# accept 32 KiB of response headers, not limit request bodies, and neither resend requests nor normalize paths.
# The chart's annotations configure only ingress-nginx; see docs/kubernetes.md#ingress.
ingress:
  enabled: false
  host: ""
  className: ""
  # A Secret with the certificate for the host.
  tlsSecret: ""
  # Allow an Ingress without tlsSecret, because a load balancer in front of it ends TLS, or you trust the network.
  insecure: false
  # These extend or replace the chart's annotations for ingress-nginx.
  annotations: {}

# Each probe may be replaced or extended with the fields of a Kubernetes probe.
probes:
  # A new pod becomes ready only when it is synced, which holds back rolling updates and evictions.
  # A refill of an empty volume may take a day before the container is restarted.
  startup:
    periodSeconds: 2
    timeoutSeconds: 5
    failureThreshold: 43200
  # It must also reach enough members for R and W of every keyspace. Turn this off if a keyspace needs all nodes.
  startupNeedsQuorum: true
  readiness:
    periodSeconds: 2
    timeoutSeconds: 5
    failureThreshold: 2
  liveness:
    periodSeconds: 10
    timeoutSeconds: 10
    failureThreshold: 6

# Time for which a terminating pod keeps serving, until Services have stopped sending it requests.
preStopSeconds: 5
# A node needs up to 10 s after that.
terminationGracePeriodSeconds: 30
# Kubernetes ignores this in rolling updates of the StatefulSet.
minReadySeconds: 0
updateStrategy:
  type: RollingUpdate

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

spread:
  # ScheduleAnyway prefers an even spread, DoNotSchedule requires it, and "" turns it off.
  zones: ScheduleAnyway
  hosts: ScheduleAnyway
  # The pod label from which a node takes its zone, so that the replicas of a key are in different zones.
  zoneLabel: topology.kubernetes.io/zone
# Replaces the constraints of "spread".
topologySpreadConstraints: []
affinity: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}

# These satisfy the Pod Security Standard "restricted". Jobs use them too.
# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# The nodes do not use the Kubernetes API.
serviceAccount:
  create: true
  name: ""
  annotations: {}

networkPolicy:
  # Opens the peer and gossip ports only to the nodes.
  enabled: false
  # Peers of a NetworkPolicy that may use the HTTP port, besides the chart's own pods. Empty allows all.
  clients: []

# Refuses to change the number of nodes without Helm, and names the command to use. It is a ValidatingAdmissionPolicy,
# so turn it off if you may create objects only in one namespace.
scaleGuard:
  enabled: true

# Helm hooks.
jobs:
  # Before an upgrade changes anything.
  check:
    # Run "dynamo config check" on the new cluster file and resolvers.
    clusterFile: true
    # Require that the cluster can do without each pod. Turn it off for an upgrade that repairs the cluster.
    members: true
    # How long to wait for that.
    retryFor: 1m
  # Before the StatefulSet shrinks, decommission the nodes that it would stop.
  decommission:
    # Run it and the check before every upgrade, for tools that render the chart without access to the cluster.
    always: false
  # After an upgrade, make the listed keyspaces and their resolvers match the values.
  keyspaces:
    enabled: true
  podAnnotations: {}
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 256Mi

backup:
  enabled: false
  schedule: "0 3 * * *"
  timeZone: ""
  suspend: false
  # Either s3://BUCKET/PREFIX, or the name of a PersistentVolumeClaim.
  s3Url: ""
  existingClaim: ""
  # For servers other than Amazon S3.
  s3Endpoint: ""
  # A Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, if needed, AWS_REGION.
  credentialsSecret: ""
  # A service account that has access to the bucket. The default is that of the nodes.
  serviceAccountName: ""
  # Restore points to keep. 0 keeps all.
  keepLast: 14
  extraArgs: []
  extraEnv: []
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 1Gi

metrics:
  # With true, /metrics needs no token. Otherwise the chart adds the token "metrics", which the ServiceMonitor sends.
  # It has the role read in all keyspaces.
  public: false
  # These two need the Prometheus Operator.
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
