{{- $name := include "godwit.name" . -}}
{{- $domain := printf "%s-nodes.%s.svc" $name .Release.Namespace -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "godwit.metadata" . | nindent 2 }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ $name }}-nodes
  podManagementPolicy: {{ include "godwit.podManagementPolicy" . }}
  selector:
    matchLabels: {{- include "godwit.selector" . | nindent 6 }}
  # Only scaling from or to one node changes the template, and so restarts a node.
  template:
    metadata:
      labels: {{- include "godwit.selector" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "godwit.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int .Values.drain.timeoutSeconds }}
      imagePullSecrets: {{- toYaml .Values.imagePullSecrets | nindent 8 }}
      nodeSelector: {{- toYaml .Values.nodeSelector | nindent 8 }}
      tolerations: {{- toYaml .Values.tolerations | nindent 8 }}
      affinity:
        {{- if .Values.affinity }}{{ toYaml .Values.affinity | nindent 8 }}{{ else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "godwit.selector" . | nindent 20 }}
        {{- end }}
      securityContext: {{- .Values.podSecurityContext | default dict | toYaml | nindent 8 }}
      initContainers:
        # A node writes to its cluster directory, and a Secret is read-only.
        - name: cluster-directory
          {{- include "godwit.container" . | nindent 10 }}
          command: [sh, -c, 'install -m 600 "$0"/* "$1"', /cluster-secret, /cluster-directory]
          volumeMounts:
            - { name: cluster-secret, mountPath: /cluster-secret, readOnly: true }
            - { name: cluster-directory, mountPath: /cluster-directory }
      containers:
        - name: godwit
          {{- include "godwit.container" . | nindent 10 }}
          args: [start]
          env:
            - { name: GODWIT_CONFIG, value: /etc/godwit/godwit.yaml }
            - { name: GODWIT_DATA, value: /data }
            {{- with .Values.firstUser }}
            - { name: GODWIT_FIRST_USER, value: {{ quote . }} }
            - { name: GODWIT_FIRST_PASSWORD_FILE, value: /secrets/first-password }
            {{- end }}
            # The probes connect from outside the pod.
            - { name: GODWIT_ADMIN_LISTEN, value: '0.0.0.0:18083' }
            - { name: GODWIT_ADMIN_ALLOW_PUBLIC, value: 'true' }
            {{- /* Not in the ConfigMap: during an upgrade, pods with the old image read that too, and accept only a list. */}}
            {{- if not (kindIs "slice" .Values.config.permissions) }}
            - { name: GODWIT_PERMISSIONS, value: {{ .Values.config.permissions | default "stored" | quote }} }
            {{- end }}
            - { name: GODWIT_CLUSTER_DIRECTORY, value: /cluster-directory }
            - { name: GODWIT_CLUSTER_NODE, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: GODWIT_CLUSTER_LISTEN, value: '0.0.0.0:7001' }
            - { name: GODWIT_CLUSTER_ADVERTISE, value: '$(GODWIT_CLUSTER_NODE).{{ $domain }}:7001' }
            # A node waits for a response from these addresses, so they must exist.
            - { name: GODWIT_CLUSTER_JOIN, value: '{{ $name }}-0.{{ $domain }}:7001{{ if ne (int .Values.replicaCount) 1 }},{{ $name }}-1.{{ $domain }}:7001{{ end }}' }
          ports:
            - { name: cluster, containerPort: 7001 }
            - { name: admin, containerPort: 18083 }
          startupProbe:
            httpGet: { path: /livez, port: admin }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: {{ div .Values.startTimeoutSeconds 2 | max 1 }}
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 5
            timeoutSeconds: 5
          # A node pauses for up to 60 seconds while it takes over a failed one.
          livenessProbe:
            httpGet: { path: /livez, port: admin }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 9
            terminationGracePeriodSeconds: 30
          lifecycle:
            preStop:
              exec:
                command:
                  - node
                  - /etc/godwit/pre-stop.mjs
                  - /var/run/secrets/kubernetes.io/serviceaccount
                  - {{ int .Values.drain.clientsPerSecond | quote }}
          volumeMounts:
            - { name: config, mountPath: /etc/godwit, readOnly: true }
            - { name: files, mountPath: /secrets, readOnly: true }
            - { name: cluster-directory, mountPath: /cluster-directory }
            - { name: data, mountPath: /data }
            - { name: backups, mountPath: /backups }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: backups
          emptyDir: {}
        - name: tmp
          emptyDir: {}
        - name: config
          configMap: { name: {{ $name }} }
        # 288 is the mode 0440: the broker rejects world-readable secrets.
        - name: files
          secret: { secretName: {{ .Values.secrets.files | quote }}, defaultMode: 288 }
        - name: cluster-secret
          secret: { secretName: {{ .Values.secrets.cluster | quote }}, defaultMode: 288 }
        - name: cluster-directory
          emptyDir: { medium: Memory }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.persistence.size | quote }} }
