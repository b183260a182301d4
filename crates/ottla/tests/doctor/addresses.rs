//! Addresses that are unreachable or belong to the wrong node.

use super::cluster::DoctorCluster;
use super::run::{doctor, expect};
use harness::{free_port, server_node::loopback};

/// A name with an empty label cannot be put in a DNS query, so no query leaves the machine.
const NO_SUCH_HOST: &str = "kafka-4..invalid";

#[test]
fn wrong_advertised_addresses_are_reported() {
    let cluster = DoctorCluster::with_controllers(1);
    let (port, closed) = (free_port(), free_port());
    let advertising = |id, address: String| {
        cluster.broker(
            id,
            free_port(),
            &[&format!("advertised.listeners=PLAINTEXT://{address}")],
        )
    };
    let _brokers = [
        cluster.broker(1, port, &[]),
        advertising(2, format!("127.0.0.1:{closed}")),
        advertising(3, format!("localhost:{port}")),
        advertising(4, format!("{NO_SUCH_HOST}:9092")),
    ];
    let next_steps = expect(
        &mut doctor(loopback(port)),
        &[
            &format!("dns: Broker 4 advertises {NO_SUCH_HOST}:9092: {NO_SUCH_HOST} does not resolve here."),
            &format!(
                "advertised-address: Broker 2 advertises 127.0.0.1:{closed}, which is this machine: the \
                  connection is refused."
            ),
            &format!(
                "advertised-address: Broker 3 advertises localhost:{port}, which is this machine: the address belongs to broker 1."
            ),
        ],
    );
    assert!(
        next_steps.contains("Set advertised.listeners on broker 2"),
        "{next_steps}"
    );
}

#[test]
fn wrong_inter_broker_addresses_are_reported() {
    let cluster = DoctorCluster::with_controllers(1);
    let (port, closed) = (free_port(), free_port());
    let advertising = |id, address: String| {
        cluster.broker(
            id,
            free_port(),
            &[&format!("advertised.listeners=INTERNAL://{address}")],
        )
    };
    let _brokers = [
        cluster.broker(1, port, &[]),
        advertising(2, format!("127.0.0.1:{closed}")),
        advertising(4, format!("{NO_SUCH_HOST}:19092")),
    ];
    expect(
        &mut doctor(loopback(port)),
        &[
            &format!(
                "dns: Brokers 1 and 2 cannot reach broker 4 at {NO_SUCH_HOST}:19092: the name does not resolve."
            ),
            &format!(
                "internal-port: Brokers 1 and 4 cannot reach broker 2 at 127.0.0.1:{closed}: the connection is refused."
            ),
            "unchecked: the disks of broker 2: the broker does not respond on its internal port",
            "unchecked: the disks of broker 4: the broker does not respond on its internal port",
        ],
    );
}
