apiVersion: v1
kind: Service
metadata:
  name: {{ include "godwit.name" . }}
  {{- include "godwit.metadata" . | nindent 2 }}
  annotations: {{- toYaml .Values.service.annotations | nindent 4 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "godwit.selector" . | nindent 4 }}
  ports:
    {{- range .Values.config.listeners }}
    {{- $url := urlParse .url }}
    {{- if ne $url.scheme "unix" }}
    {{- if regexMatch `^(127\.[0-9.]+|localhost|\[::1\])(:|$)` (lower $url.host) }}
    {{- fail (printf "config.listeners: the Service cannot reach %s: use the address 0.0.0.0" .url) }}
    {{- end }}
    {{- $port := regexFind ":[0-9]+$" $url.host | trimPrefix ":" | required (printf "config.listeners: %s needs a port" .url) }}
    - { name: {{ $url.scheme }}-{{ $port }}, port: {{ $port }} }
    {{- end }}
    {{- end }}
---
# Gives each node a DNS name, which the other nodes need before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "godwit.name" . }}-nodes
  {{- include "godwit.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "godwit.selector" . | nindent 4 }}
  ports:
    - { name: cluster, port: 7001 }
    - { name: admin, port: 18083 }
