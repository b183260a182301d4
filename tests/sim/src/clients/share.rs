//! A share consumer that accepts every record.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use kafka_client::{ClientError, ClientSettings, KafkaClient, ShareConsumer};
use protocol::TopicName;

use super::{client::Client, workload::MAIN};
use crate::report::fail;

/// Consumes the main topic. After the faults, it returns once every leader has served it.
pub(super) async fn run(mut client: Client) {
    let bootstrap = client.shared.bootstrap.join(",");
    let mut settings =
        ClientSettings::from_properties(&HashMap::new(), Some(&bootstrap)).expect("the addresses are valid");
    settings.request_timeout = client.request_timeout;
    settings.connect_timeout = Duration::from_secs(1);
    settings.retry_timeout = Duration::from_secs(1);
    let topic = TopicName::new(MAIN).expect("the name is valid");
    let mut consumer = ShareConsumer::new(KafkaClient::new(settings), "share-group", vec![topic]);
    let mut confirmed = BTreeSet::new();
    loop {
        client.pause(2000).await;
        let is_last = client.is_stopping();
        match poll(&client, &mut consumer, &mut confirmed).await {
            Ok(true) if is_last => return,
            Ok(_) => {}
            Err(error) => client.failed(error),
        }
    }
}

/// Fetches and accepts records from each leader. Returns whether there are assigned partitions, and all have a leader.
async fn poll(
    client: &Client,
    consumer: &mut ShareConsumer,
    confirmed: &mut BTreeSet<(i32, i64)>,
) -> Result<bool, ClientError> {
    let assignment = consumer.assignment().await?;
    for (leader, partitions) in &assignment {
        let Some(leader) = *leader else { continue };
        let acquired = consumer
            .fetch(leader, partitions, 50, Duration::from_millis(100))
            .await?;
        if acquired.is_empty() {
            continue;
        }
        consumer.accept(leader, &acquired).await?;
        for batches in &acquired {
            let index = batches.partition.partition.0;
            tracing::debug!(
                "{}: accepted {:?} of {MAIN}-{index}",
                client.name,
                batches.offsets
            );
            for offset in batches.offsets.iter().cloned().flatten() {
                // A leader that has been replaced may deliver a record again, but cannot confirm its acknowledgement.
                if !confirmed.insert((index, offset)) {
                    fail(
                        "share-redelivered",
                        format!("{MAIN}-{index} offset {offset} was accepted again, at broker {leader}"),
                    );
                }
                client.ledger().count("accepted", 1);
            }
        }
    }
    Ok(!assignment.is_empty() && !assignment.contains_key(&None))
}
