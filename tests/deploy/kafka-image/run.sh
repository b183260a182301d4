#!/usr/bin/env bash
# Tests the Kafka-compatible image with Compose and Testcontainers. deploy/test.sh calls it, and provides the engine.
#
#   tests/deploy/kafka-image/run.sh DIRECTORY KCAT_IMAGE COMPOSE_COMMAND…
#
# DIRECTORY is the one that prepare.sh filled.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
prepared=$1 kcat_image=$2
shift 2
project="ottla-kafka-test-$$"
compose=("$@" --project-name "$project" --file "$here/docker-compose.yml")
# Testcontainers for Python reads a Confluent version from the tag.
export KAFKA_IMAGE="localhost/$project:7.9.0"

finish() {
  local status=$?
  [ $status -eq 0 ] || "${compose[@]}" logs --tail 20 >&2 || true
  "${compose[@]}" down --volumes --timeout 5 >/dev/null 2>&1 || true
  docker image rm --force "$KAFKA_IMAGE" "$KAFKA_IMAGE-bitnami" >/dev/null 2>&1 || true
}
trap finish EXIT
fail() {
  echo "kafka-image: $*" >&2
  exit 1
}
container() { docker ps --all --quiet --filter "label=com.docker.compose.project=$project" --filter "label=com.docker.compose.service=$1"; }
wait_until_healthy() {
  local deadline=$((SECONDS + 90))
  until [ "$(docker inspect --format '{{.State.Health.Status}}' "$1")" = healthy ]; do
    [ $SECONDS -lt $deadline ] || fail "not healthy: $(docker inspect --format '{{.Name}} {{json .State.Health}}' "$1")"
    sleep 0.2
  done
}
# check SERVICE PORT USER_ID DATA_DIRECTORY KCAT_ARGUMENT…: the node is healthy, runs as that user, and has the init container's record.
check() {
  local service=$1 port=$2 user=$3 data=$4 id record
  shift 4
  id=$(container "$service")
  wait_until_healthy "$id"
  [ "$(docker exec "$id" stat -c %u "$data/meta.properties")" = "$user" ] || fail "$service has no data of user $user in $data"
  record=$(docker run --rm --network "${project}_default" "$kcat_image" -C -q -e -b "$service:$port" -t orders "$@")
  [ "$record" = first ] || fail "$service returned '$record'"
  echo "$service: healthy, user $user, data in $data, record read"
}
check_volumes() {
  check apache 9092 1000 /var/lib/kafka/data
  check bitnami 9092 1001 /bitnami/kafka/data -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN \
    -X sasl.username=alice -X sasl.password=alice-secret
}

"$here/../../../deploy/build-image.sh" --kafka "$KAFKA_IMAGE"
"$here/../image-has.sh" "$KAFKA_IMAGE" /usr/share/doc/ottla/{LICENSE,THIRD-PARTY-NOTICES} /usr/share/common-licenses/GPL-3
"${compose[@]}" up --detach >/dev/null 2>&1 || fail "up failed"
[ "$(timeout 240 docker wait "$(container init)")" = 0 ] || fail "the init container failed"
check confluent 29092 1000 /var/lib/kafka/data
check_volumes

echo "New containers on the same volumes:"
"${compose[@]}" stop --timeout 30 >/dev/null 2>&1
for service in apache confluent bitnami; do
  [ "$(docker wait "$(container $service)")" = 0 ] || fail "$service did not shut down on SIGTERM"
done
"${compose[@]}" up --detach --force-recreate apache confluent bitnami >/dev/null 2>&1 || fail "up failed"
# It mounts nothing, and relies on the image's volume.
check confluent 29092 1000 /var/lib/kafka/data
check_volumes
"${compose[@]}" down --volumes >/dev/null 2>&1

id=$(docker run --detach --rm --label "com.docker.compose.project=$project" "$KAFKA_IMAGE")
result=$(docker exec "$id" kafka-topics --bootstrap-server localhost:9092 --create --topic orders) || true
docker stop "$id" >/dev/null
[ "$result" = "Created topic orders." ] || fail "without variables: $result"
echo "without variables: one node"

# Ryuk, the start-up checks and the search for the engine's address would each pull an image.
export TESTCONTAINERS_RYUK_DISABLED=true TESTCONTAINERS_CHECKS_DISABLE=true TESTCONTAINERS_HOST_OVERRIDE=127.0.0.1
"$prepared/venv/bin/python" -B "$here/start_containers.py" "$KAFKA_IMAGE"
java -cp "$(cat "$prepared/classpath")" "$here/StartContainers.java" "$KAFKA_IMAGE"
