global:
  scrape_interval: 15s

rule_files:
  - /etc/prometheus/alerts.yaml

scrape_configs:
  - job_name: godwit
    authorization:
      credentials_file: /secrets/metrics-token
    static_configs:
      - targets: ['a:18083', 'b:18083', 'c:18083']
