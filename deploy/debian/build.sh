#!/usr/bin/env bash
# After `npm ci`: bash deploy/debian/build.sh [DIRECTORY [ARCHITECTURE]] writes godwit_VERSION_ARCHITECTURE.deb, and prints its path.
# The package contains Node.js, because Debian's is too old. It bundles the Node.js that runs this script. With an ARCHITECTURE (amd64
# or arm64), the script downloads Node.js from nodejs.org or NODEJS_ORG_MIRROR, and npm downloads the native dependencies.
# DEB_REVISION (default: 1), DEBFULLNAME and DEBEMAIL set the revision and the maintainer.
set -euo pipefail
umask 022
downloaded_node=26.15.1
output=$(realpath "${1:-.}")
cd "$(dirname "$0")/../.."

fail() { echo "error: $*" >&2 && exit 1; }

[ -d "$output" ] || fail "$output is not a directory"
command -v dpkg-deb >/dev/null || fail 'dpkg-deb is not installed'
required=$(node -p 'require("./package.json").engines.node.match(/[\d.]+/)[0]')
for found in "$(node -p process.versions.node)" ${2:+"$downloaded_node"}; do
  printf '%s\n' "$required" "$found" | sort -CV || fail "godwit needs Node.js $required or newer, but the build would use $found"
done
case ${2:-$(node -p 'process.platform + "-" + process.arch')} in
  amd64 | linux-x64) architecture=amd64 cpu=x64 elf_machine=62 ;;
  arm64 | linux-arm64) architecture=arm64 cpu=arm64 elf_machine=183 ;;
  *) fail 'the package can be built only for Linux on amd64 and arm64' ;;
esac

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
if [ -n "${2:-}" ]; then
  node_version=$downloaded_node
  name=node-v$node_version-linux-$cpu
  for file in "$name.tar.gz" SHASUMS256.txt; do
    url=${NODEJS_ORG_MIRROR:-https://nodejs.org/dist}/v$node_version/$file
    curl --fail --silent --show-error --location --output "$work/$file" "$url" || fail "cannot download $url"
  done
  (cd "$work" && sha256sum --check --ignore-missing --quiet SHASUMS256.txt) || fail "$name.tar.gz has a wrong checksum"
  tar -xzf "$work/$name.tar.gz" -C "$work" "$name/bin/node" "$name/LICENSE"
  node=$work/$name/bin/node
else
  node_version=$(node -p process.versions.node)
  node=$(node -p process.execPath)
  shared=$(ldd "$node" | awk '/=>/ && $1 !~ /^(lib(c|m|dl|rt|pthread|gcc_s|stdc\+\+|atomic)\.so|\/)/ { print $1 }' | xargs)
  [ -z "$shared" ] || fail "$node needs $shared: use a Node.js from nodejs.org, which contains its libraries"
fi
prefix=$(dirname "$node")/..
for license in "$prefix/LICENSE" "$prefix/share/doc/nodejs/copyright" ''; do [ ! -f "$license" ] || break; done
[ -n "$license" ] || fail "the licence of Node.js is not in $prefix/LICENSE: use a Node.js from nodejs.org"
version=$(node -p 'require("./package.json").version.replace("-", "~")')-${DEB_REVISION:-1}
node scripts/build.mjs >&2

tree=$work/tree
lib=$tree/usr/lib/godwit
doc=$tree/usr/share/doc/godwit
node deploy/stage.mjs "$lib" ${2:+"$cpu"}
install "$node" "$lib/node"
sed -i '1s|.*|#!/usr/lib/godwit/node|' "$lib/dist/main.js"
install -d "$tree/usr/bin" "$tree/DEBIAN" "$doc"
ln -s ../lib/godwit/dist/main.js "$tree/usr/bin/godwit"
install -D -m 644 deploy/systemd/godwit.service "$tree/lib/systemd/system/godwit.service"
# The manual links to the files in deploy. The pages for contributors link to the source, so they are left out.
cp -r docs deploy CHANGELOG.md SECURITY.md "$doc"
rm "$doc/docs/architecture.md" "$doc/docs/contributing.md" "$doc/docs/design-decisions.md"
cp LICENSE "$doc/copyright"
cp "$license" "$doc/copyright.node"

# postinst creates the files in /etc/godwit. As conffiles, they would stop an upgrade with a question whenever both the
# administrator and the new version have changed them.
node dist/main.js init "$work/initial" 2>/dev/null
install -d "$tree/etc/godwit" "$tree/usr/share/godwit"
sed 's|^data: .*|data: /var/lib/godwit|' "$work/initial/godwit.yaml" >"$tree/usr/share/godwit/godwit.yaml"
install deploy/debian/{postinst,prerm,postrm} "$tree/DEBIAN"
chmod -R u=rwX,go=rX "$tree"

mapfile -t binaries < <(find "$lib" -type f \( -name node -o -name '*.node' \))
for binary in "${binaries[@]}"; do
  [ "$(od -An -tu2 -j18 -N2 "$binary")" -eq "$elf_machine" ] || fail "${binary#"$tree"} is not for $architecture"
done
glibc=$(grep -aohE 'GLIBC_2\.[0-9]+' "${binaries[@]}" | sort -V | tail -1)
atomic=
if grep -qaF libatomic.so.1 "$node"; then atomic=', libatomic1'; fi
cat >"$tree/DEBIAN/control" <<CONTROL
Package: godwit
Version: $version
Architecture: $architecture
Maintainer: ${DEBFULLNAME:-the godwit authors}${DEBEMAIL:+ <$DEBEMAIL>}
Installed-Size: $(du -sk "$tree" | cut -f1)
Depends: adduser, init-system-helpers, libc6 (>= ${glibc#GLIBC_}), libgcc-s1, libstdc++6, procps$atomic
Section: net
Priority: optional
Description: MQTT broker for IoT fleets
 Supports MQTT 3.1, 3.1.1 and 5.0, and stores sessions, queues and retained
 messages on disk. Includes Node.js $node_version.
CONTROL
(cd "$tree" && find usr lib -type f -exec md5sum {} + >DEBIAN/md5sums)

package=$output/godwit_${version}_$architecture.deb
# Ubuntu defaults to zstd, which Debian 11 cannot unpack.
dpkg-deb -Z"${DPKG_DEB_COMPRESSOR_TYPE:-xz}" --root-owner-group --build "$tree" "$package" >&2
echo "$package"
