apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "godwit.name" . }}
  {{- include "godwit.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "godwit.selector" . | nindent 6 }}
