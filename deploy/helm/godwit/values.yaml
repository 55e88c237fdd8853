replicaCount: 3

# Default: that of the installed StatefulSet, or Parallel for a new one. helm template and Argo CD cannot see what is installed,
# so they need OrderedReady here for a StatefulSet that the chart 0.6.0 or an earlier one has created.
podManagementPolicy: ''

image:
  # Required: where you have pushed the image of deploy/Dockerfile.
  repository: ''
  # Default: the appVersion of the chart. Keep the quotes: without them, 1.0 is read as 1.
  tag: ''
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Names of Secrets that you create. The chart stores no secret in the release.
secrets:
  # The files of "godwit cluster init".
  cluster: godwit-cluster
  # Mounted at /secrets: users.yaml, and other files that "config" names.
  files: godwit-files

# A user that is added once. Its password is the key first-password of the Secret "files".
firstUser: ''

# godwit.yaml. The chart sets the data directory, the admin listener, and the name and addresses of each node.
# Helm merges your values with these; null removes a key. A change restarts the nodes one at a time.
config:
  listeners:
    - url: tcp://0.0.0.0:1883
    # - url: tls://0.0.0.0:8883
    #   tls: { cert: /secrets/tls.crt, key: /secrets/tls.key }
  auth:
    users: /secrets/users.yaml
  limits:
    # Load balancers forget a connection that is idle for four minutes. TCP probes keep it known.
    probeSeconds: 120
  # Without a replica, the chart gives clients new sessions when their node has been down for 30 seconds.
  # To keep them waiting instead, or with an image up to 0.8.0:
  # cluster: { absentOwner: wait }
  # Recommended: mqtt.js with MQTT 5 then keeps reconnecting during any temporary fault. Images up to 0.7.0 refuse this key.
  # temporaryRefusals: close
  # replica: { url: 'postgres://godwit@db.example.com/mqtt', passwordFile: /secrets/replica-password }
  # admin:
  #   tokens: [{ file: /secrets/metrics-token, scope: metrics }]

# Helm renames keys without quotes: y, yes and on to "true"; n, no and off to "false"; and numbers, such as 010 to "8".
# So the chart refuses "true", "false" and numbers as keys in "config", except those listed here, such as ['1001'].
literalKeys: []

# The Service has a port for each listener in "config".
service:
  type: ClusterIP
  annotations: {}

persistence:
  size: 10Gi
  # Default: the default class of the cluster.
  storageClass: ''

drain:
  clientsPerSecond: 100
  # Time for a drain and the shutdown. What has not moved by then stays on the volume of the node.
  timeoutSeconds: 1800

# Time that a start may take, including the restore from a replica.
startTimeoutSeconds: 1800

# The broker derives its memory limits from that of the container.
resources:
  requests: { cpu: 500m, memory: 1Gi }
  limits: { memory: 1Gi }

# If the platform assigns the ids, as OpenShift does, set runAsUser, runAsGroup and fsGroup to null.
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

# Do not change it. It tells these values from those of an earlier chart, which helm upgrade --reuse-values puts in their place.
valuesVersion: 2
