{{- $program := .Values.program }}
{{- $accounts := .Values.accounts.secrets }}
{{- $keepsJournal := include "hourglass.keepsJournal" . }}
{{- $releases := dig "releases" "directory" "" .Values.config }}
# A StatefulSet starts a replacement pod only after the old pod has terminated, so two pods never use the same key.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "hourglass.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ len $accounts | default 1 }}
  # Otherwise a pod that cannot start would block the update that fixes it.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {{- include "hourglass.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "hourglass.labels" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "hourglass.startupChecksum" . }}
        {{- if $keepsJournal }}
        # Exclude the journal from Velero's file-system backups, which read pod annotations and ignore the claim's
        # label.
        backup.velero.io/backup-volumes-excludes: journal
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $accounts }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "hourglass.selector" . | nindent 14 }}
      {{- end }}
      containers:
        - name: {{ $program }}
          image: {{ include "hourglass.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if eq $program "signer" }}
          command: [tini, --, hourglass, signer, serve, --config, /etc/hourglass/signer.yaml]
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - name: main
              containerPort: {{ include "hourglass.port" . }}
          {{- if eq $program "signer" }}
          readinessProbe:
            tcpSocket: {port: main}
          {{- else }}
          startupProbe:
            httpGet: {path: /livez, port: main}
            periodSeconds: 2
            failureThreshold: 90
          livenessProbe:
            httpGet: {path: /livez, port: main}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: main}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - name: config
              {{- if include "hourglass.reloadsReleases" . }}
              mountPath: /etc/hourglass
              {{- else }}
              mountPath: /etc/hourglass/{{ $program }}.yaml
              subPath: {{ $program }}.yaml
              {{- end }}
              readOnly: true
            - name: tmp
              mountPath: /tmp
            {{- if eq $program "aggregator" }}
            - name: cache
              mountPath: /var/lib/hourglass/.cache
            {{- end }}
            {{- if $keepsJournal }}
            - name: journal
              mountPath: /var/lib/hourglass
            {{- end }}
            {{- if $releases }}
            - name: releases
              mountPath: {{ $releases | quote }}
            {{- end }}
            {{- if .Values.secrets }}
            - name: secrets
              mountPath: /etc/hourglass/secrets
              readOnly: true
            {{- end }}
            {{- if $accounts }}
            - name: accounts
              mountPath: /etc/hourglass/account
              subPathExpr: $(POD_NAME)
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
        {{- with .Values.extraContainers }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ .Release.Name }}}
        - name: tmp
          emptyDir: {sizeLimit: 256Mi}
        {{- if eq $program "aggregator" }}
        # Not a claim, because Kubernetes forbids adding one to a StatefulSet that is already installed.
        - name: cache
          emptyDir: {sizeLimit: 512Mi}
        {{- end }}
        {{- if $releases }}
        - name: releases
          persistentVolumeClaim: {claimName: {{ .Release.Name }}-releases}
        {{- end }}
        {{- with .Values.secrets }}
        - name: secrets
          projected:
            defaultMode: 0440
            sources:
              {{- range . }}
              - secret: {name: {{ . }}}
              {{- end }}
        {{- end }}
        {{- if $accounts }}
        - name: accounts
          projected:
            defaultMode: 0440
            sources:
              {{- range $ordinal, $account := $accounts }}
              - secret:
                  name: {{ $account }}
                  items:
                    {{- range $.Values.accounts.files }}
                    - {key: {{ . }}, path: {{ $.Release.Name }}-{{ $ordinal }}/{{ . }}}
                    {{- end }}
              {{- end }}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- if $keepsJournal }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  volumeClaimTemplates:
    - metadata:
        name: journal
        labels:
          {{- include "hourglass.selector" . | nindent 10 }}
          # Never back up the journal: a restored journal lacks later signatures, which risks double-signing.
          velero.io/exclude-from-backup: "true"
      spec:
        accessModes: [{{ .Values.journal.accessMode }}]
        {{- with .Values.journal.storageClassName }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.journal.size }}}}
  {{- end }}
