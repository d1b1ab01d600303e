{{- define "hourglass.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "hourglass.labels" -}}
{{ include "hourglass.selector" . }}
app.kubernetes.io/component: {{ .Values.program }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- define "hourglass.image" -}}
{{- $own := eq .Values.program "aggregator" | ternary "hourglass-aggregator" "hourglass-agent" }}
{{- $name := .Values.image.repository | default $own }}
{{- if .Values.image.digest }}{{ $name }}@{{ .Values.image.digest }}
{{- else }}{{ $name }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}
{{- end }}

{{- /* "true" if this release holds the signing keys, and therefore the journal. */}}
{{- define "hourglass.keepsJournal" -}}
{{- if or (eq .Values.program "signer") (and (eq .Values.program "agent") (not .Values.config.signer)) }}true{{ end }}
{{- end }}

{{- /* The service port: the listen port for a signer, otherwise the status and metrics port. */}}
{{- define "hourglass.port" -}}
{{- if eq .Values.program "signer" }}{{ dig "listen" "address" "" .Values.config | splitList ":" | last | default "0" }}
{{- else }}9000
{{- end }}
{{- end }}

{{- /* The node's config file, as JSON (valid YAML). toYaml would leave addresses unquoted, and Python would parse them as numbers. */}}
{{- define "hourglass.config" -}}
{{- $config := deepCopy .Values.config }}
{{- if include "hourglass.keepsJournal" . }}
{{- $config = set $config "journal" "/var/lib/hourglass/journal.sqlite" }}
{{- end }}
{{- if ne .Values.program "signer" }}
{{- $config = set $config "api" (dict "host" "" "port" 9000) }}
{{- end }}
{{- toPrettyJson $config }}
{{- end }}

{{- /*
"true" if the running agent receives changes to `config.releases`. The kubelet updates a ConfigMap only if it is mounted
as a directory, and cannot mount a single file inside that directory, as an extra mount might require.
*/}}
{{- define "hourglass.reloadsReleases" -}}
{{- $reloads := not (empty .Values.config.releases) }}
{{- range .Values.extraVolumeMounts }}
{{- if hasPrefix "/etc/hourglass/" (printf "%s/" (clean .mountPath)) }}{{ $reloads = false }}{{ end }}
{{- end }}
{{- if $reloads }}true{{ end }}
{{- end }}

{{- /* A checksum of the settings that the node reads only at startup. A new checksum replaces the pod. */}}
{{- define "hourglass.startupChecksum" -}}
{{- $values := deepCopy .Values }}
{{- if include "hourglass.reloadsReleases" . }}
{{- $_ := set $values.config "releases" (pick $values.config.releases "directory") }}
{{- end }}
{{- include "hourglass.config" (dict "Values" $values) | sha256sum }}
{{- end }}

{{- /* The content of a link to deploy/monitoring. Without support for links, Git writes the target's path instead. */}}
{{- define "hourglass.linkedFile" -}}
{{- $content := (first .).Files.Get (last .) }}
{{- if or (empty $content) (hasPrefix "../" $content) }}
{{- fail (printf "The chart's %s must be a symbolic link into deploy/monitoring: clone with `git clone -c core.symlinks=true`." (last .)) }}
{{- end }}
{{- $content }}
{{- end }}

{{- /* Validation rules that values.schema.json cannot express. */}}
{{- define "hourglass.check" -}}
{{- with .Values }}
{{- if not .config }}
{{- fail "`config` is empty: set it to the node's settings, as described in docs/operators/kubernetes.md." }}
{{- end }}
{{- if or (hasKey .config "journal") (hasKey .config "api") }}
{{- fail "`config.journal` and `config.api` are set by the chart: leave them out." }}
{{- end }}
{{- if and .accounts.secrets (ne .program "aggregator") }}
{{- fail "`accounts` are for aggregators: an operator's key must never be used by two pods." }}
{{- end }}
{{- if and (eq .program "signer") (not (dig "listen" "address" "" .config)) }}
{{- fail "A signer in a separate pod needs `config.listen.address`, such as 0.0.0.0:7443." }}
{{- end }}
{{- if and .serviceMonitor.enabled (eq .program "signer") }}
{{- fail "A signer has no metrics: turn `serviceMonitor` off." }}
{{- end }}
{{- if and .serviceMonitor.enabled .networkPolicy.enabled (not .networkPolicy.from) }}
{{- fail "The network policy would block Prometheus: add its pods to `networkPolicy.from`." }}
{{- end }}
{{- end }}
{{- end }}
