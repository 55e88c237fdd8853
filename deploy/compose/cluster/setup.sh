#!/bin/sh
# sh setup.sh DIRECTORY: creates the secrets that do not exist yet.
set -eu
cd "$1"
umask 077

[ -e cluster/ca.pem ] || godwit cluster init cluster
[ -e users.yaml ] || echo 'users:' >users.yaml

# The other containers read these as members of the broker's group.
umask 027
for name in replica-password metrics-token grafana-password; do
  [ -s "$name" ] || od -An -N24 -tx1 /dev/urandom | tr -d ' \n' >"$name"
done
