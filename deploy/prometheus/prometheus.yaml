# Example Prometheus configuration for three godwit nodes.
global:
  scrape_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  - job_name: godwit
    # A copy of the API token file that has the "metrics" scope in admin.tokens.
    authorization:
      credentials_file: godwit-token
    static_configs:
      - targets: ['192.0.2.11:18083', '192.0.2.12:18083', '192.0.2.13:18083']
