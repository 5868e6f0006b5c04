# The configuration for `docker compose --profile observability`. The rules select jobs whose names
# begin with "relevo". Give each cluster its own job.
global:
  scrape_interval: 15s
  scrape_timeout: 10s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: relevo
    static_configs:
      # With the profile `grow`, add the fourth broker.
      - targets: [broker-1:9094, broker-2:9094, broker-3:9094]

  - job_name: prometheus
    static_configs:
      - targets: [localhost:9090]
