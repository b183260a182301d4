//! Checks that every member of the ISR has the acknowledged records on its disks.
//!
//! Any broker's metadata may be old, so a record is checked against that of the broker which acknowledged it.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_client::wire;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use tokio::time::Instant;

use super::client::Client;
use super::workload::MAIN;
use crate::durability;

/// A broker's replicas act on metadata before its clients see it. With sound disks, they are ahead by less than this.
const PUBLICATION_DELAY: Duration = Duration::from_millis(300);

/// Watches the main topic until the faults end.
pub(super) async fn watch(mut client: Client) {
    let topic = MetadataRequestTopic::default().with_name(Some(wire(MAIN)));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    // The last record of each broker and partition is checked every time, for the replicas that join later.
    let mut last = BTreeMap::<i32, BTreeMap<_, _>>::new();
    // A replica of a tiered topic need not fetch what the store has.
    while !client.is_stopping() && !durability::has_store() {
        client.pause(400).await;
        client.refresh().await;
        let broker = client.pick(&client.addresses.keys().copied().chain([1]).collect::<Vec<_>>());
        let sent = Instant::now();
        let Ok(response) = client.call(broker, 12, &request).await else {
            continue;
        };
        // A broker that responds late may have been paused just before it published an ISR.
        if sent.elapsed() > PUBLICATION_DELAY || !durability::has_sound_disks(broker, 2 * PUBLICATION_DELAY) {
            continue;
        }
        let (mut ledger, last) = (client.ledger(), last.entry(broker).or_default());
        let pending = ledger.acknowledged_by.entry(broker).or_default();
        let due = pending.extract_if(.., |(at, _)| *at + PUBLICATION_DELAY < sent);
        let values: Vec<_> = last
            .values()
            .copied()
            .chain(due.map(|(_, value)| value))
            .collect();
        for value in values {
            let id = ledger.writes[value].partition;
            let partition = client.shared.partition(id);
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            let Some(found) =
                partitions.find(|it| partition.topic == MAIN && it.partition_index == partition.index)
            else {
                continue;
            };
            last.insert(id, value);
            let isr = &found.isr_nodes;
            for member in isr {
                let source = format_args!(
                    "broker {broker} has acknowledged it, and gives {partition} the ISR {isr:?}"
                );
                durability::expect_on_replica(value as u64, member.0, source);
            }
        }
    }
}
