# Prometheus in the profile `metrics` of docker/compose.yaml.
global:
  scrape_interval: 5s
rule_files:
  - alerts.yml
scrape_configs:
  - job_name: weft
    authorization:
      credentials_file: /run/metrics/metrics.token # The service `secrets` writes this file.
    static_configs:
      - targets: ["a:7743", "b:7743", "c:7743"]
