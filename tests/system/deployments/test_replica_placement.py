"""Where replicas and leaders end up when the brokers of a new cluster start far apart."""

from kafka.protocol.metadata import FindCoordinatorRequest

from support.cluster import Cluster
from support.waiting import wait_for

OFFSETS = "__consumer_offsets"
RACKS = {1: "east", 2: "east", 3: "west", 4: "west"}


class LateBrokers(Cluster):
    """Only the controller and broker 1 start at first. The controller's file has none of the brokers' keys."""

    def launch(self) -> None:
        cluster_id = self.ottla("random-cluster-id").stdout.strip()
        self.ottla("format-quorum", f"--cluster-id={cluster_id}", f"101={self.home(101)}")
        self.start(101)
        self.start_brokers(1)

    def start_brokers(self, *brokers: int) -> None:
        for broker in brokers:
            self.settings |= {"broker.rack": RACKS[broker], "offsets.topic.replication.factor": 4}
            self.start(broker)
        self.wait_until_ready(*brokers)


def test_an_early_offsets_topic_gets_its_replicas_and_is_led_from_the_preferred_rack() -> None:
    with LateBrokers(brokers=4, settings={"leader.imbalance.check.interval.seconds": 1}) as cluster:
        lookup = FindCoordinatorRequest(version=1, key="early", key_type=0)
        wait_for("a coordinator", lambda: cluster.request(1, lookup).error_code == 0)
        assert cluster.state(OFFSETS).replicas == [1]
        assert cluster.is_healthy()

        cluster.start_brokers(2, 3, 4)
        cluster.wait_for_state(OFFSETS, isr=[1, 2, 3, 4])

        cluster.ottla("configs", "alter", "--cluster", "--set", "ottla.leader.racks=west")
        wait_for("a leader in the west", lambda: RACKS.get(cluster.state(OFFSETS).leader) == "west")
        cluster.kill(3, 4)
        wait_for("a leader in the east", lambda: RACKS.get(cluster.state(OFFSETS).leader) == "east")


def test_a_topic_without_a_chosen_factor_follows_the_number_of_brokers() -> None:
    with LateBrokers(brokers=3) as cluster:
        cluster.ottla("topics", "create", "orders")
        cluster.ottla("topics", "create", "scratch", "--replication-factor", "1")
        records = cluster.produce("orders", [(b"key", b"value")])

        cluster.start_brokers(2, 3)
        cluster.wait_for_state("orders", isr=[1, 2, 3])
        notes = cluster.ottla("doctor", check=False).stdout
        assert "only one replica of topic scratch" in " ".join(notes.split())

        cluster.ottla("brokers", "drain", "1")
        wait_for("the drain", lambda: sorted(cluster.state("orders").replicas) == [2, 3])
        assert cluster.read("orders") == records
