#!/usr/bin/env bash
# npm run test:all [-- VITEST ARGUMENTS]: runs the suites core, long, peers and ui, and installs the Debian packages that they need.
# TEST_SUITE and TEST_SIZE select fewer tests.
# TEST_REPORT: file for the JSON report of Vitest; by default the report is deleted.
set -euo pipefail
cd "$(dirname "$0")/.."

folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
report=${TEST_REPORT:-$folder/report.json}

npm run -s build
export TEST_SUITE=${TEST_SUITE:-core,long,peers,ui} TEST_SIZE=${TEST_SIZE:-full}
[[ ! $TEST_SUITE =~ long|peers ]] || bash scripts/install-peers.sh
[[ ! ($TEST_SUITE =~ long && $TEST_SIZE = full) ]] || bash scripts/install-confluent.sh
[[ ! $TEST_SUITE =~ ui ]] || bash scripts/install-peers.sh ui
status=0
npx vitest run --reporter=default --reporter=json --outputFile.json="$report" "$@" || status=$?
node scripts/counts.mjs "$report" || status=1
exit "$status"
