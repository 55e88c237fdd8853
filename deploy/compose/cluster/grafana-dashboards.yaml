apiVersion: 1
providers:
  - name: godwit
    type: file
    options:
      path: /etc/grafana/dashboards
