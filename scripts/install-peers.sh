#!/usr/bin/env bash
# Installs the Debian packages that test/system/interop, test/system/faults, test/system/net and the benchmarks use, and stops their services.
# Installs Node-RED, @platformatic/kafka, aedes-persistence-redis and openapi-typescript into .peers, and with micromamba also Helm, Docker Compose, oauth2-proxy, librdkafka and RabbitMQ.
# Does nothing when all of them are installed.
# With the argument `replica`: those of test/system/postgres; with `ui`: those of test/system/ui; with `platforms`: those of test/system/platforms.
# With `replica` and micromamba, it also installs MySQL, unless TEST_SIZE is smaller than `full`.
# With `platforms` and micromamba, it also installs the control plane of Kubernetes.
set -euo pipefail

packages=(gcc haproxy influxdb iproute2 kcat libbearssl-dev libc6-dev libmbedtls-dev libpaho-mqtt-dev librabbitmq-client-java libwolfssl-dev mosquitto mosquitto-clients nats-server nginx postgresql prometheus python3-celery python3-confluent-kafka python3-kafka python3-paho-mqtt python3-pika python3-stomp redis-server strace systemd)
command -v javac >/dev/null || packages+=(default-jdk-headless)
services=(haproxy influxdb mosquitto nats-server nginx postgresql prometheus redis-server)
programs=(gcc haproxy influxd ip tc javac kcat mosquitto mosquitto_passwd mosquitto_pub mosquitto_sub mosquitto_rr nats-server nginx prometheus promtool redis-server strace)
module=paho.mqtt.client,confluent_kafka,kafka,pika,celery,stomp
if [ "${1:-}" = replica ]; then
  packages=(etcd-server haproxy mariadb-server patroni pgbouncer postgresql python3-confluent-kafka python3-etcd python3-paho-mqtt)
  services=(etcd haproxy mariadb patroni pgbouncer postgresql)
  programs=(etcd haproxy mariadb-install-db patroni)
  module=confluent_kafka,etcd,paho.mqtt.client
elif [ "${1:-}" = ui ]; then
  packages=(chromium-headless-shell fonts-liberation nginx postgresql)
  services=(nginx postgresql)
  programs=(chromium-headless-shell nginx)
  module=
elif [ "${1:-}" = platforms ]; then
  packages=(buildah curl iproute2 mmdebstrap podman postgresql qemu-user-static runc systemd-container)
  services=(postgresql)
  programs=(buildah mmdebstrap podman qemu-aarch64-static runc systemd-nspawn)
  module=
fi

# Node-RED has its own folder, so that its 300 packages are no dependencies of the project.
node_red=5.0.12
peers=$(cd "$(dirname "$0")/.." && pwd)/.peers
if [ "${1:-peers}" = peers ] && [ ! -e "$peers/node-red-$node_red" ]; then
  echo "peers: installing node-red $node_red"
  rm -rf "$peers"
  mkdir "$peers"
  npm install --prefix "$peers" --ignore-scripts --omit=optional --no-audit --no-fund --loglevel=error "node-red@$node_red"
  touch "$peers/node-red-$node_red"
fi

platformatic=2.20.0
if [ "${1:-peers}" = peers ] && [ ! -e "$peers/platformatic/$platformatic" ]; then
  echo "peers: installing @platformatic/kafka $platformatic"
  mkdir -p "$peers/platformatic"
  npm install --prefix "$peers/platformatic" --ignore-scripts --no-audit --no-fund --loglevel=error "@platformatic/kafka@$platformatic"
  touch "$peers/platformatic/$platformatic"
fi

aedes_redis=12.0.1
if [ "${1:-peers}" = peers ] && [ ! -e "$peers/aedes-redis/$aedes_redis" ]; then
  echo "peers: installing aedes-persistence-redis $aedes_redis"
  mkdir -p "$peers/aedes-redis"
  npm install --prefix "$peers/aedes-redis" --ignore-scripts --no-audit --no-fund --loglevel=error "aedes-persistence-redis@$aedes_redis"
  touch "$peers/aedes-redis/$aedes_redis"
fi

# It needs TypeScript 5.
openapi_typescript=7.13.0
if [ "${1:-peers}" = peers ] && [ ! -e "$peers/openapi/$openapi_typescript" ]; then
  echo "peers: installing openapi-typescript $openapi_typescript"
  mkdir -p "$peers/openapi"
  npm install --prefix "$peers/openapi" --ignore-scripts --no-audit --no-fund --loglevel=error "openapi-typescript@$openapi_typescript"
  touch "$peers/openapi/$openapi_typescript"
fi

# Debian 12 has neither Helm nor oauth2-proxy, and only an old Docker Compose.
if [[ ${1:-peers} =~ ^(peers|platforms)$ ]] && ! (PATH=$peers/tools/bin:$PATH && hash helm docker-compose oauth2-proxy 2>/dev/null); then
  if command -v micromamba >/dev/null; then
    echo 'peers: installing helm, docker-compose and oauth2-proxy'
    rm -rf "$peers/tools"
    micromamba create -y -p "$peers/tools" -c conda-forge --override-channels --quiet kubernetes-helm docker-compose oauth2-proxy
  else
    echo 'peers: without micromamba, helm, docker-compose and oauth2-proxy are not installed, and their tests are skipped'
  fi
fi

# The mock cluster of Debian's librdkafka lacks the requests of Kafka 2.4.
if [ "${1:-peers}" = peers ] && [ ! -e "$peers/librdkafka/lib/librdkafka.so.1" ] && command -v micromamba >/dev/null; then
  echo 'peers: installing librdkafka'
  micromamba create -y -p "$peers/librdkafka" -c conda-forge --override-channels --quiet librdkafka=2.14
fi

# Debian 12 has only RabbitMQ 3.10.
if [ "${1:-peers}" = peers ] && [ ! -e "$peers/rabbitmq/bin/rabbitmq-server" ]; then
  if command -v micromamba >/dev/null; then
    echo 'peers: installing rabbitmq-server'
    micromamba create -y -p "$peers/rabbitmq" -c conda-forge --override-channels --quiet rabbitmq-server=4.2
  else
    echo 'peers: without micromamba, RabbitMQ is not installed, and the comparison with it is skipped'
  fi
fi

# Debian has only MariaDB. The download is large, so only the tests before a release need it.
if [ "${1:-}" = replica ] && [ "${TEST_SIZE:-full}" = full ] && [ ! -e "$peers/mysql/bin/mysql" ]; then
  if command -v micromamba >/dev/null; then
    echo 'peers: installing mysql-server'
    micromamba create -y -p "$peers/mysql" -c conda-forge --override-channels --quiet mysql-server mysql-client
  else
    echo 'peers: without micromamba, MySQL is not installed, and its tests are skipped'
  fi
fi

if [ "${1:-}" = platforms ] && [ ! -e "$peers/kubernetes/bin/kube-apiserver" ]; then
  if command -v micromamba >/dev/null; then
    echo 'peers: installing kubernetes-server and etcd'
    micromamba create -y -p "$peers/kubernetes" -c conda-forge --override-channels --quiet kubernetes-server=1.34 kubernetes-client=1.34 etcd
  else
    echo 'peers: without micromamba, Kubernetes is not installed, and its test is skipped'
  fi
fi

installed() { dpkg-query -W -f '${db:Status-Status}' "$1" 2>/dev/null | grep -qx installed; }
listening() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

missing=()
for package in "${packages[@]}"; do installed "$package" || missing+=("$package"); done
if [ ${#missing[@]} -eq 0 ]; then
  echo "peers: already installed (${packages[*]})"
  exit 0
fi

if [ "$(id -u)" -ne 0 ]; then
  echo "peers: missing packages; run as root: apt-get install ${missing[*]}" >&2
  exit 1
fi
echo "peers: installing ${missing[*]}"

# Debian starts the services of installed packages unless this file exists and exits with 101.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
  trap 'rm -f "$policy"' EXIT
  printf '#!/bin/sh\nexit 101\n' >"$policy"
  chmod 755 "$policy"
fi
before=free
listening 1883 && before=taken

export DEBIAN_FRONTEND=noninteractive
quiet=(-qq -o Dpkg::Use-Pty=0 -o Acquire::Retries=3)
# A CI machine is discarded afterwards, so dpkg need not sync each file.
[ -z "${CI:-}" ] || quiet+=(-o Dpkg::Options::=--force-unsafe-io)
apt-get "${quiet[@]}" update
apt-get "${quiet[@]}" install -y --no-install-recommends "${missing[@]}" >/dev/null

for service in "${services[@]}"; do
  [[ " ${missing[*]} " == *" $service"[\ -]* ]] || continue
  [ -d /run/systemd/system ] && systemctl disable --now "$service" >/dev/null 2>&1 || true
  service "$service" stop >/dev/null 2>&1 || true
done

for program in "${programs[@]}"; do
  command -v "$program" >/dev/null || { echo "peers: $program was not installed" >&2 && exit 1; }
done
[ -z "$module" ] || /usr/bin/python3 -c "import $module"
if [ "$before" = free ] && listening 1883; then
  echo 'peers: an installed service listens on port 1883 and could not be stopped' >&2
  exit 1
fi
echo 'peers: installed; their services are stopped'
