#!/usr/bin/env bash
# scripts/test-nodes.sh [MAJOR …]: runs the tests on other versions of Node, by default 22, 24 and 26. Installs each version from npm
# in a temporary folder (about 200 MB).
set -euo pipefail
cd "$(dirname "$0")/.."

versions=("$@")
[ ${#versions[@]} -gt 0 ] || versions=(22 24 26)
package=node-linux-$(node -p process.arch)
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
# Some tests run Node as another user.
chmod 755 "$folder"

npm run -s build
summaries=()
status=0
for version in "${versions[@]}"; do
  npm install --ignore-scripts --no-save --no-audit --no-fund --silent --prefix "$folder/$version" "$package@$version"
  bin=$folder/$version/node_modules/$package/bin
  full=$("$bin/node" --version)
  echo "── Node $full"
  # Some tests start `node` from PATH.
  TEST_SIZE=medium PATH=$bin:$PATH "$bin/node" node_modules/vitest/vitest.mjs run \
    --reporter=default --reporter=json --outputFile.json="$folder/$version.json" || status=1
  summaries+=("Node $full: $(node scripts/counts.mjs "$folder/$version.json")") || status=1
  rm -rf "${folder:?}/$version"
done
printf '%s\n' "${summaries[@]}"
exit "$status"
