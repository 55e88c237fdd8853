{{/* A StatefulSet cannot create pods if its name has more than 52 characters. */}}
{{- define "godwit.name" -}}
{{- if regexMatch "^[0-9]" .Release.Name -}}
{{- fail (printf "the release name %s must begin with a letter, because Service names start with it" .Release.Name) -}}
{{- end -}}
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

{{/*
With OrderedReady, one pod that is not ready prevents the creation of all later ones. Kubernetes refuses to change the field,
so an existing StatefulSet keeps its value. In helm template, lookup finds nothing.
*/}}
{{- define "godwit.podManagementPolicy" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "godwit.name" .) -}}
{{- .Values.podManagementPolicy | default (dig "spec" "podManagementPolicy" "Parallel" $installed) -}}
{{- end }}

{{/* Helm reads each number of a values file as a float, which loses the 0 of 1.10 and the last digits of long numbers. */}}
{{- define "godwit.tag" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- if not (kindIs "float64" $tag) -}}
{{- $tag -}}
{{- else if and (eq $tag (floor $tag)) (lt $tag 1e15) -}}
{{- int64 $tag -}}
{{- else -}}
{{- fail "image.tag is read as a number: write it in quotes" -}}
{{- end -}}
{{- end }}

{{/*
Helm reads values as YAML 1.1: the key y becomes "true", off becomes "false", and 010 becomes "8". A template cannot see how
a key was written, so it refuses each key that may be such a result, unless literalKeys has it.
*/}}
{{- define "godwit.checkKeys" -}}
{{- if or (kindIs "map" .value) (kindIs "slice" .value) -}}
{{- range $key, $inner := .value -}}
{{- if and (kindIs "string" $key) (not (has $key $.literal)) -}}
{{- $advice := printf "Write the key in quotes. If you mean %q, also add it to literalKeys" $key -}}
{{- if eq $key "true" -}}
{{- fail (printf "%s has the key \"true\", and Helm converts the keys y, yes and on to that. %s" $.path $advice) -}}
{{- else if eq $key "false" -}}
{{- fail (printf "%s has the key \"false\", and Helm converts the keys n, no and off to that. %s" $.path $advice) -}}
{{- else if regexMatch `^(-?(0|[1-9][0-9]*)(\.[0-9]*[1-9])?(e[-+][0-9]+)?|-?\.inf|\.nan)$` $key -}}
{{- fail (printf "%s has the key %q, and Helm rewrites numeric keys, such as 010 to 8 and 1.10 to 1.1. %s" $.path $key $advice) -}}
{{- end -}}
{{- end -}}
{{- include "godwit.checkKeys" (dict "value" $inner "path" (printf "%s.%v" $.path $key) "literal" $.literal) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- define "godwit.container" -}}
image: "{{ required "set image.repository to the image that you have built from deploy/Dockerfile" .Values.image.repository }}:{{ include "godwit.tag" . }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
resources: {{- toYaml .Values.resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "godwit.config" -}}
{{- $config := deepCopy .Values.config -}}
{{- if not $config.limits }}{{ $_ := unset $config "limits" }}{{ end -}}
{{- if not (kindIs "slice" $config.permissions) }}{{ $_ := unset $config "permissions" }}{{ end -}}
{{- toYaml $config -}}
{{- end }}
