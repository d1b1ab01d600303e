{{- if dig "releases" "directory" "" .Values.config }}
# Releases have their own volume, so that they cannot fill the journal's. It is not a claim template, because those
# cannot be added to an existing StatefulSet.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-releases
  labels: {{- include "hourglass.labels" . | nindent 4 }}
  annotations:
    # The volume holds the operator's rejections. Without them, a rejected release would be accepted after its delay.
    helm.sh/resource-policy: keep
spec:
  accessModes: [{{ .Values.journal.accessMode }}]
  {{- with .Values.releases.storageClassName }}
  storageClassName: {{ . }}
  {{- end }}
  resources: {requests: {storage: {{ .Values.releases.size }}}}
{{- end }}
