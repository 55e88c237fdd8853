# One broker. Add a user before the first start:
#
#   docker compose run --rm godwit users add ann
#   docker compose up -d
name: godwit

services:
  godwit:
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    environment:
      GODWIT_CONFIG: /etc/godwit/godwit.yaml
    ports:
      - '${MQTT_ADDRESS:-127.0.0.1}:1883:1883'
      - '127.0.0.1:18083:18083'
    volumes:
      - ./godwit.yaml:/etc/godwit/godwit.yaml:ro
      - data:/data
      - secrets:/secrets
    restart: unless-stopped
    stop_grace_period: 30s
    ulimits: { nofile: 200000 }
    read_only: true
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']

volumes:
  data:
  secrets:
