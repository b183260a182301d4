"""A partition keeps the batches of a producer in order, although it has no state for that producer."""

from confluent_kafka import Producer

from storage.test_ages import producers
from support import kafka_requests
from support.cluster import Cluster
from support.waiting import TIMEOUT, wait_for

NOT_ENOUGH_REPLICAS = 19


def test_a_second_batch_waits_for_the_first() -> None:
    with Cluster(brokers=1) as cluster:
        cluster.create("events", [1])
        cluster.produce("events", [(None, b"of another producer")])

        def send(sequence: int) -> int:
            batch = kafka_requests.batch([(None, b"%d" % sequence)], producer_id=7, first_sequence=sequence)
            return cluster.request(1, kafka_requests.produce("events", {0: batch})).responses[0].partition_responses[0].error_code

        assert [send(1), send(0), send(1)] == [NOT_ENOUGH_REPLICAS, 0, 0]
        assert [record.value for record in cluster.read("events", 1)] == [b"0", b"1"]


def test_librdkafka_continues_after_its_state_is_gone() -> None:
    with Cluster(brokers=1, settings={"producer.id.expiration.check.interval.ms": 100}) as cluster:
        cluster.create("events", [1])
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "batch.num.messages": 1})
        values = [b"%d" % n for n in range(8)]

        def write() -> None:
            end, errors = cluster.list_offset("events", -1), []
            for value in values:
                producer.produce("events", value, on_delivery=lambda error, _: errors.append(error))
            assert producer.flush(TIMEOUT) == 0
            assert errors == [None] * len(values)
            assert [record.value for record in cluster.read("events", end)] == values

        write()
        cluster.ottla("topics", "delete", "events", "--purge")
        cluster.create("events", [1])
        write()
        cluster.ottla("configs", "alter", "--cluster", "--set", "producer.id.expiration.ms=1")
        wait_for("the producer to expire", lambda: producers(cluster, 1) == 0)
        cluster.ottla("configs", "alter", "--cluster", "--set", "producer.id.expiration.ms=3600000")
        write()
