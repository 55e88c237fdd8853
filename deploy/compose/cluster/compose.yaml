# Three nodes with a PostgreSQL replica, plus Prometheus and Grafana. The "setup" service creates all secrets.
#
#   docker compose up -d
#   docker compose exec a godwit users add ann --group admins
#   for node in a b c; do docker compose exec $node godwit config reload; done
#   docker compose exec a cat /secrets/grafana-password   # for the user admin
#
# Ports: 1883 to 1885 for MQTT, 9090 for Prometheus, 3000 for Grafana. Not for production: the database has no standby.
name: godwit-cluster

x-restricted: &restricted
  build: { context: ../../.., dockerfile: deploy/Dockerfile }
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']

x-node: &node
  <<: *restricted
  environment:
    GODWIT_CONFIG: /etc/godwit/godwit.yaml
  depends_on:
    postgres: { condition: service_healthy }
  restart: unless-stopped
  stop_grace_period: 30s
  ulimits: { nofile: 200000 }

x-after-setup: &after-setup
  depends_on:
    setup: { condition: service_completed_successfully }
  restart: unless-stopped

services:
  setup:
    <<: *restricted
    entrypoint: [sh, /etc/godwit/setup.sh, /secrets]
    command: []
    healthcheck: { disable: true }
    volumes: ['./setup.sh:/etc/godwit/setup.sh:ro', 'secrets:/secrets']

  a:
    <<: *node
    command: [start, --node, a, --cluster-advertise, 'a:7001']
    ports: ['${MQTT_ADDRESS:-127.0.0.1}:1883:1883', '127.0.0.1:18083:18083']
    volumes: ['./godwit.yaml:/etc/godwit/godwit.yaml:ro', 'secrets:/secrets', 'a:/data']

  b:
    <<: *node
    command: [start, --node, b, --cluster-advertise, 'b:7001']
    ports: ['${MQTT_ADDRESS:-127.0.0.1}:1884:1883']
    volumes: ['./godwit.yaml:/etc/godwit/godwit.yaml:ro', 'secrets:/secrets', 'b:/data']

  c:
    <<: *node
    command: [start, --node, c, --cluster-advertise, 'c:7001']
    ports: ['${MQTT_ADDRESS:-127.0.0.1}:1885:1883']
    volumes: ['./godwit.yaml:/etc/godwit/godwit.yaml:ro', 'secrets:/secrets', 'c:/data']

  postgres:
    <<: *after-setup
    image: postgres:17
    environment:
      POSTGRES_USER: godwit
      POSTGRES_PASSWORD_FILE: /secrets/replica-password
    # Uses TCP, because the temporary server during the first start responds on the Unix socket.
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, godwit]
      interval: 2s
      retries: 60
    group_add: ['1883']
    volumes: ['secrets:/secrets:ro', 'postgres:/var/lib/postgresql/data']

  prometheus:
    <<: *after-setup
    image: prom/prometheus:v3.5.0
    command: [--config.file=/etc/prometheus/prometheus.yaml, --storage.tsdb.path=/prometheus]
    ports: ['127.0.0.1:9090:9090']
    group_add: ['1883']
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ../../prometheus/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - secrets:/secrets:ro
      - prometheus:/prometheus

  grafana:
    <<: *after-setup
    image: grafana/grafana:12.1.0
    environment:
      GF_SECURITY_ADMIN_PASSWORD__FILE: /secrets/grafana-password
    ports: ['127.0.0.1:3000:3000']
    group_add: ['1883']
    volumes:
      - ./grafana-datasource.yaml:/etc/grafana/provisioning/datasources/prometheus.yaml:ro
      - ./grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/godwit.yaml:ro
      - ../../grafana:/etc/grafana/dashboards:ro
      - secrets:/secrets:ro
      - grafana:/var/lib/grafana

volumes:
  a:
  b:
  c:
  secrets:
  postgres:
  prometheus:
  grafana:
