#!/usr/bin/env bash
# Runs the abuse, access and TLS tests with the sockets of Node.js, which macOS and Windows use. Arguments go to Vitest.
set -euo pipefail
cd "$(dirname "$0")/.."

# Files that only call the broker's classes would run the same code again.
opens_sockets='\b(startBroker|startGodwit|startAdministered|storingBroker|adminNode|operatedNode|nodeOf|started|Program)\('
candidates=(
  test/system/abuse/*.test.ts test/node/random-bytes.test.ts test/clients/limits/{connection-rates,tenants*}.test.ts
  test/base/platform/{net,tls}/*.test.ts test/system/clients/{tls,websocket}.test.ts test/cli/client/tls.test.ts
)
# The subjects of these depend little on the engine, and .ci/run runs them with the default one.
if [ "${TEST_SIZE:-}" != medium ]; then
  candidates+=(test/clients/access/*.test.ts test/clients/access/authorization/*.test.ts test/node/*.test.ts test/broker/auth*.test.ts)
fi
# An assignment, so that a pattern without a file ends the script.
found=$(grep -lE "$opens_sockets" "${candidates[@]}")
if [ "${TEST_SIZE:-}" = medium ]; then
  # These files select their engines themselves, or are about permissions and secrets.
  found=$(grep -vE '/(handshake-queue|probes|renewal|10-substitution|14-overlap|15-fail-open|19-secrets)\.test\.ts$' <<<"$found")
fi
mapfile -t files <<<"$found"
GODWIT_SOCKET_ENGINE=node exec npx vitest run "${files[@]}" "$@"
