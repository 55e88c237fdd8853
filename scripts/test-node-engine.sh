#!/usr/bin/env bash
# Runs the abuse, access and TLS tests with the sockets of Node.js, which macOS and Windows use. Arguments go to Vitest.
set -euo pipefail
cd "$(dirname "$0")/.."

# Files that only call the broker's classes would run the same code again.
opens_sockets='\b(startBroker|startGodwit|startAdministered|storingBroker|adminNode|operatedNode|nodeOf|started|Program)\('
# An assignment, so that a pattern without a file ends the script.
found=$(
  grep -lE "$opens_sockets" \
    test/abuse/*.test.ts test/access/*.test.ts test/access/authorization/*.test.ts test/node/*.test.ts \
    test/broker/auth*.test.ts \
    test/limits/{connection-rates,tenants*}.test.ts test/platform/{net,tls}/*.test.ts \
    test/clients/{tls,websocket}.test.ts test/cli/client/tls.test.ts
)
mapfile -t files <<<"$found"
GODWIT_SOCKET_ENGINE=node exec npx vitest run "${files[@]}" "$@"
