{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "hourglass.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "hourglass.selector" . | nindent 6 }}
  endpoints:
    - port: main
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      # The alerts in deploy/monitoring select nodes by this job label, which would otherwise be the release name.
      relabelings:
        - {targetLabel: job, replacement: hourglass-{{ .Values.program }}s}
{{- end }}
