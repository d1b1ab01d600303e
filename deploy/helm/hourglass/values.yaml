# The program to run: agent, signer or aggregator. An operator needs one release per AVS, or two with a separate signer.
program: agent

# The program's settings, as documented in docs/reference/configuration.md. The chart adds `journal` and `api`.
# A change restarts the pod, except in `releases`, which the running agent applies.
config: {}

# Names of Secrets to mount in /etc/hourglass/secrets. `config` can refer to the mounted files.
secrets: []

# To run several aggregators, list one Secret per aggregator, all with the same file names. The chart starts one pod per
# Secret and provides that Secret's files in /etc/hourglass/account. Aggregators must not share an account, or their
# nonces would conflict.
accounts:
  secrets: []
  files: [account.json, account.password, bus.nk]

# The volume for the journal (slashing-protection database). Use a single-writer disk, not a network file system.
journal:
  size: 1Gi
  # Leave empty to use the cluster's default storage class.
  storageClassName: ""
  # Use ReadWriteOnce if the storage driver does not support ReadWriteOncePod.
  accessMode: ReadWriteOncePod

# The volume for installed releases and your approvals. If `config.releases` is set, it is mounted at
# `config.releases.directory`, such as /var/lib/hourglass/releases.
releases:
  size: 10Gi
  # Leave empty to use the cluster's default storage class.
  storageClassName: ""

image:
  # Defaults to hourglass-agent for agents and signers, and to hourglass-aggregator for aggregators.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  # An image digest (sha256:…), which takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Standard Kubernetes fields for environment variables, extra volumes (for example with workflow code) and sidecars (for
# example a gRPC performer).
env: []
extraVolumes: []
extraVolumeMounts: []
extraContainers: []

resources:
  requests: {cpu: 100m, memory: 256Mi}
  limits: {memory: 1Gi}

# The time between SIGTERM and SIGKILL. The node uses up to 10 s of this time to drain in-flight work.
terminationGracePeriodSeconds: 30

podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}

# The number of this release's pods that may be unavailable during a node drain. With 0, draining an agent's node blocks
# until you intervene. null disables the budget.
podDisruptionBudget:
  maxUnavailable: 1

networkPolicy:
  enabled: true
  # NetworkPolicyPeers that may read status and metrics, or request signatures from a signer. Empty denies all.
  from: []
  # NetworkPolicyEgressRules. Empty allows all destinations except link-local addresses, where cloud metadata services
  # expose credentials.
  egress: []

# A ServiceMonitor for the Prometheus Operator.
serviceMonitor:
  enabled: false
  interval: 15s
  labels: {}

# The alert rules, as a PrometheusRule for the Prometheus Operator. They cover every node that Prometheus scrapes, so
# enable them in one Helm release only.
prometheusRule:
  enabled: false
  labels: {}

# The dashboard, as a ConfigMap for Grafana's sidecar. It also covers every node, so enable it in one Helm release only.
grafanaDashboard:
  enabled: false
  # The labels that the sidecar selects. Empty means `grafana_dashboard: "1"`.
  labels: {}
