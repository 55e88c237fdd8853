#!/usr/bin/env bash
# npm run test:release [-- PART …]: runs the tests that a release must pass, which are all suites in the size `full`. A part that this
# machine cannot run is skipped, and the summary says why. The exit code is 1 when a part fails.
set -euo pipefail
cd "$(dirname "$0")/.."

all=(core long peers ui net replica platforms node-engine bench)
parts=("$@")
[ ${#parts[@]} -gt 0 ] || parts=("${all[@]}")
for part in "${parts[@]}"; do
  [[ " ${all[*]} " == *" $part "* ]] || { echo "The parts are ${all[*]}, not \"$part\"." >&2 && exit 2; }
done

export TEST_SIZE=full
unset TEST_SUITE TEST_SEED TEST_CASES TEST_REPORT

is_root() { [ "$(id -u)" -eq 0 ]; }

# Root installs the packages of a group when its tests start. A failure of that is a failure of the part.
need_packages() {
  if is_root && command -v apt-get >/dev/null; then return; fi
  bash scripts/install-peers.sh "$1" >/dev/null 2>&1 ||
    echo "Debian packages are missing (run as root: bash scripts/install-peers.sh $1)"
}

# Prints why this machine cannot run a part, or nothing.
obstacle() {
  case $1 in
    long | peers | bench) need_packages peers ;;
    ui | replica) need_packages "$1" ;;
    net)
      # The check needs the programs of iproute2, and names them if they are missing.
      bash scripts/install-peers.sh peers >/dev/null 2>&1 || true
      bash scripts/can-net.sh || true
      ;;
    platforms)
      if ! is_root || ! command -v apt-get >/dev/null || [ "$(uname -m)" != x86_64 ]; then
        echo 'it needs root and Debian on x64'
      elif [ -z "$(findmnt --noheadings --types cgroup2)" ]; then
        echo 'it needs a mounted cgroup v2 hierarchy'
      elif ! has_history; then
        echo 'it needs the git history'
      fi
      ;;
  esac
}

has_history() { [ "$(git rev-parse --is-shallow-repository 2>/dev/null)" = false ]; }

has_mysql() { [ -e .peers/mysql/bin/mysql ] || command -v micromamba >/dev/null; }
has_kubernetes() { [ -e .peers/kubernetes/bin/kube-apiserver ] || command -v micromamba >/dev/null; }

run() {
  case $1 in
    core | long | peers | ui) TEST_SUITE=$1 npm run test:all ;;
    bench) npm run build && node bench/tiny.mjs ;;
    *) npm run "test:$1" ;;
  esac
}

summary=()
status=0
has_history || summary+=('SKIPPED: the upgrades from earlier releases, because they need the git history')
for part in "${parts[@]}"; do
  echo "── $part"
  why=$(obstacle "$part")
  if [ -n "$why" ]; then
    summary+=("SKIPPED: $part, because this machine cannot run it: $why")
  elif run "$part" </dev/null; then
    summary+=("passed: $part")
    [ "$part" != replica ] || has_mysql || summary+=('SKIPPED: the tests with MySQL, because installing it needs micromamba')
    [ "$part" != platforms ] || has_kubernetes || summary+=('SKIPPED: the test with Kubernetes, because installing it needs micromamba')
  else
    summary+=("FAILED: $part (repeat it with: npm run test:release -- $part)")
    status=1
  fi
done
printf '%s\n' "${summary[@]}"
exit "$status"
