# A single broker. Put GODWIT_FIRST_USER=ann and GODWIT_FIRST_PASSWORD='…' in a .env file in this directory, and run:
#
#   docker compose up -d
#   docker compose exec godwit godwit users add bob   # may use the topics under devices/bob
#
# The first user is added once, so you can delete .env afterwards.
name: godwit

services:
  godwit:
    build: { context: ../.., dockerfile: deploy/Dockerfile }
    environment:
      GODWIT_CONFIG: /etc/godwit/godwit.yaml
      GODWIT_FIRST_USER: ${GODWIT_FIRST_USER:-}
      GODWIT_FIRST_PASSWORD: ${GODWIT_FIRST_PASSWORD:-}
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
