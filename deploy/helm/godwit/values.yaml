replicaCount: 3

# Default: the installed StatefulSet's policy, or Parallel for a new one. helm template and Argo CD cannot see what is installed,
# so they need OrderedReady here for a StatefulSet created by chart 0.6.0 or earlier.
podManagementPolicy: ''

image:
  # Required: the repository to which you pushed the image built from deploy/Dockerfile.
  repository: ''
  # Default: the chart's appVersion. Keep the quotes: without them, 1.0 is read as 1.
  tag: ''
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Names of Secrets that you create. The chart stores no secret in the release.
secrets:
  # The files created by "godwit cluster init".
  cluster: godwit-cluster
  # Mounted at /secrets: users.yaml, and other files that "config" refers to.
  files: godwit-files

# The first user, created once. Its password is the first-password key in the "files" Secret.
firstUser: ''

# godwit.yaml. The chart sets the data directory, the REST API address, and each node's name and addresses.
# Helm merges your values with these; null removes a key. A change restarts the nodes one at a time.
config:
  listeners:
    - url: tcp://0.0.0.0:1883
    # - url: tls://0.0.0.0:8883
    #   tls: { cert: /secrets/tls.crt, key: /secrets/tls.key }
  auth:
    users: /secrets/users.yaml
  # By default the ACL rules are in the built-in database. In a new installation, the first user and the group admins
  # may use all topics, and other users those under devices/NAME. List your own rules here, or allow everything:
  # permissions: allow-all
  limits:
    # Load balancers may drop a connection that is idle for four minutes. TCP keepalive probes prevent that.
    probeSeconds: 120
  # replica: { url: 'postgres://godwit@db.example.com/mqtt', passwordFile: /secrets/replica-password }
  # admin:
  #   tokens: [{ file: /secrets/metrics-token, scope: metrics }]

# Helm renames unquoted keys: y, yes and on to "true"; n, no and off to "false"; and numbers, such as 010 to "8".
# So the chart rejects "true", "false" and numbers as keys in "config", except those listed here, such as ['1001'].
literalKeys: []

# The Service has a port for each listener in "config".
service:
  type: ClusterIP
  annotations: {}

persistence:
  size: 10Gi
  # Default: the cluster's default storage class.
  storageClass: ''

drain:
  clientsPerSecond: 100
  # Time allowed for draining and shutdown. Data that has not moved by then stays on the node's volume.
  timeoutSeconds: 1800

# Maximum startup time, including a restore from a replica.
startTimeoutSeconds: 1800

# The broker derives its memory limits from the container's limit.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 1Gi }

# If the platform assigns user and group IDs, as OpenShift does, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1883
  runAsGroup: 1883
  fsGroup: 1883
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

podAnnotations: {}
nodeSelector: {}
tolerations: []
# Default: prefer a different machine for each node.
affinity: {}

# Do not change. It distinguishes these values from an earlier chart's, which helm upgrade --reuse-values substitutes for them.
valuesVersion: 2
