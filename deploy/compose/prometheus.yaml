# Prometheus scrape targets and intervals. The alert rules come from deploy/monitoring.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [/etc/prometheus/rules/alerts.yaml]

scrape_configs:
  - job_name: hourglass-agents
    static_configs:
      - targets: ["operator-1:9000", "operator-2:9000", "operator-3:9000", "operator-4:9000", "operator-5:9000"]
  - job_name: hourglass-aggregators
    static_configs:
      - targets: ["aggregator-1:9000", "aggregator-2:9000"]
