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
      relabelings:
        # The alerts select nodes by this job label, which would otherwise be the release name.
        - {targetLabel: job, replacement: hourglass-{{ .Values.program }}s}
        # Alerts and panels name a node by this label, which would otherwise be an address that changes with each pod.
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name], separator: /}
{{- end }}
