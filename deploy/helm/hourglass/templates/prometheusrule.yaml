{{- /* The parentheses allow `helm upgrade --reuse-values` from a chart that lacked this section. */}}
{{- if (.Values.prometheusRule).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "hourglass.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- include "hourglass.linkedFile" (list . "files/alerts.yaml") | fromYaml | toYaml | nindent 2 }}
{{- end }}
