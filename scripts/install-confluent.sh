#!/usr/bin/env bash
# Installs Confluent's Kafka client, which the guide to Kafka uses, into .peers. Its prebuilt addon is not in the npm registry, so it
# is compiled for the librdkafka of scripts/install-peers.sh, which takes a minute.
set -euo pipefail

version=1.11.1
peers=$(cd "$(dirname "$0")/.." && pwd)/.peers
library=$peers/librdkafka
# The addon loads only in the major version of Node.js for which it was compiled.
installed=$peers/confluent/$version-abi-$(node -p process.versions.modules)
[ ! -e "$installed" ] || exit 0
if [ ! -e "$library/lib" ] || ! hash g++ make 2>/dev/null; then
  echo "peers: without micromamba, g++ and make, Confluent's client is not installed, and the test of the guide to Kafka is skipped"
  exit 0
fi

echo "peers: compiling @confluentinc/kafka-javascript $version"
export BUILD_LIBRDKAFKA=0 CXXFLAGS="-O0 -w -I$library/include/librdkafka" LDFLAGS="-L$library/lib -Wl,-rpath,$library/lib"
npm_config_nodedir=$(node -p "path.resolve(process.execPath, '../..')")
export npm_config_nodedir npm_config_build_from_source=true
rm -rf "$peers/confluent"
mkdir -p "$peers/confluent"
npm install --prefix "$peers/confluent" --no-audit --no-fund --loglevel=error "@confluentinc/kafka-javascript@$version"
touch "$installed"
