# Three controllers and three brokers. Compose 1.29 and 2 both read this file.
#
#   deploy/build-image.sh                          # once: makes the image, pulls nothing
#   docker-compose -f deploy/docker-compose.yml up -d
#
# Clients on this machine: 127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094
# Clients in the network: broker-1:9092,broker-2:9092,broker-3:9092
#
# From the environment or a file .env:
#   DEPLOY_IMAGE   the image (localhost/ottla)
#   DEPLOY_HOST    the address of this machine at which clients outside reach the brokers (127.0.0.1)
#   DEPLOY_PORT_1, DEPLOY_PORT_2, DEPLOY_PORT_3    the brokers' ports there (9092, 9093, 9094)

x-node: &node
  image: ${DEPLOY_IMAGE:-localhost/ottla}
  restart: unless-stopped
  # A broker moves its leaderships away before it ends, for at most 30 s.
  stop_grace_period: 40s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-quorum: &quorum
  OTTLA_CONTROLLER_QUORUM_VOTERS: 101@controller-101:19092,102@controller-102:19092,103@controller-103:19092

x-controller: &controller
  <<: *node
  depends_on:
    birth:
      condition: service_completed_successfully
  healthcheck:
    test: ["CMD", "/usr/local/bin/ottla", "healthcheck", "--address", "localhost:19092"]
    interval: 5s
    timeout: 3s
    start_period: 30s
    retries: 3

# Brokers need no controller to start: they ask for the quorum until it is there. The order is for `down`:
# a broker that is stopped hands its leaderships over, and needs the controllers for that.
x-broker: &broker
  <<: *node
  depends_on: [controller-101, controller-102, controller-103]

x-controller-settings: &controller-settings
  <<: *quorum
  OTTLA_PROCESS_ROLES: controller
  OTTLA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  OTTLA_LISTENERS: CONTROLLER://:19092
  OTTLA_DEFAULT_REPLICATION_FACTOR: "3"

# A client is told the addresses of the listener that it came in by: PLAINTEXT for clients in this
# network, HOST for those outside. INTERNAL is for the nodes themselves, and not authenticated.
x-broker-settings: &broker-settings
  <<: *quorum
  OTTLA_PROCESS_ROLES: broker
  OTTLA_LISTENERS: PLAINTEXT://:9092,HOST://:29092,INTERNAL://:19092
  OTTLA_INTER_BROKER_LISTENER_NAME: INTERNAL
  OTTLA_DEFAULT_REPLICATION_FACTOR: "3"

services:
  # Formats the controllers of a new cluster, and never those of one that has run: where a controller's
  # volume is gone, that controller refuses to start instead of voting without its memory.
  birth:
    <<: *node
    restart: "no"
    command: [format-quorum, 101=/quorum/1, 102=/quorum/2, 103=/quorum/3]
    network_mode: none
    healthcheck:
      disable: true
    volumes:
      - controller-101:/quorum/1
      - controller-102:/quorum/2
      - controller-103:/quorum/3

  controller-101:
    <<: *controller
    environment:
      <<: *controller-settings
      OTTLA_NODE_ID: "101"
    volumes:
      - controller-101:/var/lib/ottla

  controller-102:
    <<: *controller
    environment:
      <<: *controller-settings
      OTTLA_NODE_ID: "102"
    volumes:
      - controller-102:/var/lib/ottla

  controller-103:
    <<: *controller
    environment:
      <<: *controller-settings
      OTTLA_NODE_ID: "103"
    volumes:
      - controller-103:/var/lib/ottla

  # Brokers format themselves: a volume that is gone is filled again by the other two.
  broker-1:
    <<: *broker
    environment:
      <<: *broker-settings
      OTTLA_NODE_ID: "1"
      OTTLA_ADVERTISED_LISTENERS: PLAINTEXT://broker-1:9092,HOST://${DEPLOY_HOST:-127.0.0.1}:${DEPLOY_PORT_1:-9092},INTERNAL://broker-1:19092
    ports:
      - "${DEPLOY_HOST:-127.0.0.1}:${DEPLOY_PORT_1:-9092}:29092"
    volumes:
      - broker-1:/var/lib/ottla

  broker-2:
    <<: *broker
    environment:
      <<: *broker-settings
      OTTLA_NODE_ID: "2"
      OTTLA_ADVERTISED_LISTENERS: PLAINTEXT://broker-2:9092,HOST://${DEPLOY_HOST:-127.0.0.1}:${DEPLOY_PORT_2:-9093},INTERNAL://broker-2:19092
    ports:
      - "${DEPLOY_HOST:-127.0.0.1}:${DEPLOY_PORT_2:-9093}:29092"
    volumes:
      - broker-2:/var/lib/ottla

  broker-3:
    <<: *broker
    environment:
      <<: *broker-settings
      OTTLA_NODE_ID: "3"
      OTTLA_ADVERTISED_LISTENERS: PLAINTEXT://broker-3:9092,HOST://${DEPLOY_HOST:-127.0.0.1}:${DEPLOY_PORT_3:-9094},INTERNAL://broker-3:19092
    ports:
      - "${DEPLOY_HOST:-127.0.0.1}:${DEPLOY_PORT_3:-9094}:29092"
    volumes:
      - broker-3:/var/lib/ottla

volumes:
  controller-101:
  controller-102:
  controller-103:
  broker-1:
  broker-2:
  broker-3:
