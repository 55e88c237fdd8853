{{- if not .Values.valuesVersion }}
{{- fail "these values are those of an older chart: use --reset-then-reuse-values instead of --reuse-values" }}
{{- end }}
{{- if not (or .Values.config.auth .Values.firstUser .Values.config.allowPublic) }}
{{- fail "clients could connect without authentication: set config.auth, firstUser, or config.allowPublic=true" }}
{{- end }}
{{- include "godwit.checkKeys" (dict "value" .Values.config "path" "config" "literal" (.Values.literalKeys | default list)) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "godwit.name" . }}
  {{- include "godwit.metadata" . | nindent 2 }}
data:
  godwit.yaml: |
    {{- include "godwit.config" . | nindent 4 }}
  pre-stop.mjs: |
    {{- .Files.Get "files/pre-stop.mjs" | nindent 4 }}
