#!/usr/bin/env bash
# The last step of `npm run release`: writes the npm tarball, the Debian packages for amd64 and arm64, and their SHA256SUMS to release/.
# It publishes nothing. After a failure, release/ has no SHA256SUMS.
set -euo pipefail
cd "$(dirname "$0")/.."

rm -rf release
mkdir release
npm pack --loglevel=warn --pack-destination release >&2
for architecture in amd64 arm64; do bash deploy/debian/build.sh release "$architecture" >&2; done

cd release
sums=$(sha256sum -- *)
echo "$sums" | tee SHA256SUMS
