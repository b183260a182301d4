# Three set-ups in the style of Kafka's images, with the health checks and init containers that such files have.
services:
  apache:
    image: ${KAFKA_IMAGE}
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://apache:9092
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@apache:9093
      KAFKA_HEAP_OPTS: -Xmx512m
    volumes:
      - apache:/var/lib/kafka/data
    healthcheck:
      test: /opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9092 | grep 'id:' && nc -z localhost 9092
      interval: 2s
      retries: 30

  # Edits the start scripts, as files for cp-kafka 7.3 and earlier do. It relies on the image's health check.
  confluent:
    image: ${KAFKA_IMAGE}
    hostname: confluent
    environment:
      KAFKA_BROKER_ID: 7
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_LISTENERS: INTERNAL://confluent:29092,CONTROLLER://confluent:29093
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://confluent:29092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CONTROLLER_QUORUM_VOTERS: 7@confluent:29093
    command:
      - bash
      - -ec
      - |
        sed -i 's/cub zk-ready/true/' /etc/confluent/docker/ensure
        echo "kafka-storage format --ignore-formatted -t $$(kafka-storage random-uuid) -c /etc/kafka/kafka.properties" >>/etc/confluent/docker/ensure
        exec /etc/confluent/docker/run

  # The only client listener requires a login. It relies on the image's health check.
  bitnami:
    image: ${KAFKA_IMAGE}-bitnami
    environment:
      - KAFKA_CFG_NODE_ID=0
      - KAFKA_CFG_PROCESS_ROLES=controller,broker
      - KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:9092,CONTROLLER://:9093
      - KAFKA_CFG_ADVERTISED_LISTENERS=SASL_PLAINTEXT://bitnami:9092
      - KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@bitnami:9093
      - KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SASL_PLAINTEXT
      - KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
      - KAFKA_CLIENT_USERS=alice
      - KAFKA_CLIENT_PASSWORDS=alice-secret
    volumes:
      - bitnami:/bitnami

  # Starts together with the brokers, so the tools must wait for them.
  init:
    image: ${KAFKA_IMAGE}
    entrypoint: [/bin/sh, -ec]
    command:
      - |
        kafka-topics.sh --bootstrap-server apache:9092 --create --if-not-exists --topic orders --partitions 1 --replication-factor 1
        echo first | kafka-console-producer.sh --bootstrap-server apache:9092 --topic orders

        cub kafka-ready -b confluent:29092 1 60
        kafka-topics --bootstrap-server confluent:29092 --create --topic orders
        kafka-configs --bootstrap-server confluent:29092 --alter --entity-type topics --entity-name orders --add-config retention.ms=3600000
        echo first | kafka-console-producer --broker-list confluent:29092 --topic orders

        printf '%s\n' security.protocol=SASL_PLAINTEXT sasl.mechanism=SCRAM-SHA-512 \
          'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="alice-secret";' >/tmp/client
        /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server bitnami:9092 --command-config /tmp/client --create --topic orders
        echo first | kafka-console-producer.sh --bootstrap-server bitnami:9092 --producer.config /tmp/client --topic orders
        kafka-console-consumer.sh --bootstrap-server bitnami:9092 --consumer.config /tmp/client --topic orders \
          --from-beginning --max-messages 1 | grep -x first

volumes:
  apache:
  bitnami:
