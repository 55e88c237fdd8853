{{/* A StatefulSet cannot create pods if its name has more than 52 characters. */}}
{{- define "godwit.name" -}}
{{- contains "godwit" .Release.Name | ternary .Release.Name (printf "%s-godwit" .Release.Name) | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "godwit.selector" -}}
app.kubernetes.io/name: godwit
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "godwit.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "godwit.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "godwit.container" -}}
image: "{{ required "set image.repository to the image that you have built from deploy/Dockerfile" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
