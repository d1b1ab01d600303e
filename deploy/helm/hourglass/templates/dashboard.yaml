{{- /* The parentheses allow `helm upgrade --reuse-values` from a chart that lacked this section. */}}
{{- if (.Values.grafanaDashboard).enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-dashboard
  labels:
    {{- include "hourglass.labels" . | nindent 4 }}
    {{- .Values.grafanaDashboard.labels | default (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
data:
  hourglass.json: |
    {{- include "hourglass.linkedFile" (list . "files/dashboard.json") | trim | nindent 4 }}
{{- end }}
