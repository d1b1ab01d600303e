apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hourglass.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # An aggregator without funds reports not ready, but its console must stay reachable.
  publishNotReadyAddresses: true
  selector: {{- include "hourglass.selector" . | nindent 4 }}
  ports:
    - name: main
      port: {{ include "hourglass.port" . }}
      targetPort: main
