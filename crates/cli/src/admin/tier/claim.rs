//! `ottla tier claim` and `ottla tier replace-store`. Both first name the records that they would give up.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use protocol::grpc::v1::{
    ClaimTierStoreRequest, DescribeTablesRequest, DescribeTieringRequest, DescribeTieringResponse,
    TierClaimMode,
};

use crate::admin::{AuthenticatedAdminClient, OutputFormat, confirm, confirm_change, response_of};
use crate::printable::eprint_line;

/// How long the leaders get to compare their logs with the store.
const COMPARISON_WAIT: Duration = Duration::from_secs(5);

/// What a command will do.
#[derive(Debug, Default)]
struct Consequences {
    notes: Vec<String>,
    /// The records that consumers can no longer read afterwards, or for which that is not known.
    losses: Vec<String>,
}

fn offsets(from: i64, end: i64) -> String {
    format!("offsets {from} to {}", end - 1)
}

fn of_claim(described: &DescribeTieringResponse, keeps_uploads: bool) -> Consequences {
    let (mut found, brokers) = (Consequences::default(), &described.brokers);
    found.notes.push(
        "This cluster will own its objects, and delete those that it no longer needs. Do not continue if it is a clone \
         whose original still needs them."
            .to_owned(),
    );
    if brokers.iter().filter_map(|broker| broker.is_superseded).max() == Some(false) {
        found.notes.push(
            "No other cluster has taken the store over, so every partition keeps its records.".to_owned(),
        );
        return found;
    }
    found.notes.push(if keeps_uploads {
        "The ACLs, quotas, settings and later group offsets in the other copy's backup replace this cluster's. So do its newer \
         Iceberg tables. To keep this cluster's state and records instead, pass --discard-uploads."
    } else {
        "This cluster's ACLs, quotas, settings, schemas and group offsets replace those in the other copy's backup. The rows \
         that the other copy has added to Iceberg tables are deleted."
    }.to_owned());
    let silent = brokers.iter().filter(|broker| broker.is_superseded != Some(true));
    let silent = silent.map(|broker| format!("broker {}", broker.broker_id));
    for broker in silent.chain(described.unavailable.iter().cloned()) {
        found.losses.push(format!(
            "unknown, because a broker has not compared its partitions with the store ({broker})"
        ));
    }
    for conflict in &described.conflicts {
        let name = format!("{}-{}", conflict.topic, conflict.partition);
        let (from, log_end) = (conflict.diverging_offset, conflict.log_end_offset);
        match conflict.stored_end_offset {
            None => found.losses.push(format!(
                "{name}: possibly records from offset {from} on, which no leader has compared with the store yet"
            )),
            Some(stored_end) if stored_end <= from => {}
            Some(stored_end) if !keeps_uploads => found.losses.push(format!(
                "{name}: the other copy's uploads at {}, which will be deleted",
                offsets(from, stored_end)
            )),
            Some(stored_end) => {
                found.notes.push(format!("{name} will continue after the uploads, at offset {stored_end}."));
                found.losses.extend((from < log_end).then(|| format!(
                    "{name}: this cluster's records at {}, which the store does not have. They are kept in a stray replica",
                    offsets(from, log_end)
                )));
            }
        }
    }
    found
}

async fn describe(
    client: &mut AuthenticatedAdminClient,
    topic: String,
) -> anyhow::Result<DescribeTieringResponse> {
    response_of(client.describe_tiering(DescribeTieringRequest { topic }).await)
}

async fn describe_compared(client: &mut AuthenticatedAdminClient) -> anyhow::Result<DescribeTieringResponse> {
    let began = Instant::now();
    loop {
        let described = describe(client, String::new()).await?;
        let is_complete = described
            .conflicts
            .iter()
            .all(|conflict| conflict.stored_end_offset.is_some());
        if is_complete || began.elapsed() >= COMPARISON_WAIT {
            return Ok(described);
        }
        tokio::time::sleep(COMPARISON_WAIT / 20).await;
    }
}

async fn of_replacement(client: &mut AuthenticatedAdminClient) -> anyhow::Result<Consequences> {
    let mut found = Consequences::default();
    found.notes.push(
        "The configured store will replace the old one, and the brokers will upload the records that they have. If the old \
         store is only unmounted or mistyped, correct that instead."
            .to_owned(),
    );
    let described = describe(client, String::new()).await?;
    let unavailable = described.unavailable.iter();
    found
        .losses
        .extend(unavailable.map(|why| format!("unknown, because a broker does not respond ({why})")));
    for topic in described.topics {
        found
            .losses
            .extend(topic.offline_partitions.iter().map(|partition| {
                format!(
                    "{}-{partition}: unknown, because the partition has no leader",
                    topic.name
                )
            }));
        let with_partitions = describe(client, topic.name.clone()).await?.topics;
        for partition in with_partitions.into_iter().flat_map(|topic| topic.partitions) {
            let (from, end) = (partition.log_start_offset, partition.local_start_offset);
            found.losses.extend((from < end).then(|| {
                format!(
                    "{}-{}: {}, which the leader has only in the old store",
                    topic.name,
                    partition.partition,
                    offsets(from, end)
                )
            }));
        }
    }
    let tables = response_of(client.describe_tables(DescribeTablesRequest::default()).await)?.tables;
    found.losses.extend(tables.iter().filter(|table| !table.metadata_location.is_empty()).map(|table| {
        format!("the Iceberg table of topic {}, which `ottla tables delete` can then build again from the topic", table.topic)
    }));
    Ok(found)
}

pub(super) async fn run(
    client: &mut AuthenticatedAdminClient,
    mode: TierClaimMode,
    yes: bool,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let described = match mode {
        TierClaimMode::ReplaceStore => of_replacement(client).await,
        _ => describe_compared(client)
            .await
            .map(|described| of_claim(&described, mode == TierClaimMode::KeepUploads)),
    };
    let Consequences { notes, losses } = described?;
    for note in notes {
        eprint_line!("{note}");
    }
    if losses.is_empty() {
        confirm_change(yes)?;
    } else {
        eprint_line!("These records will be lost to consumers:");
        for loss in losses {
            eprint_line!("  {loss}");
        }
        confirm(yes)?;
    }
    response_of(
        client
            .claim_tier_store(ClaimTierStoreRequest { mode: mode.into() })
            .await,
    )?;
    format.print_result(if mode == TierClaimMode::ReplaceStore {
        "the configured store is the cluster's store"
    } else {
        "this cluster owns its objects"
    });
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::{TierConflict, TieringBroker};

    use super::*;

    /// The losses of a claim for a log that ends at `log_end`, and has the store's records below offset 100.
    fn losses(
        is_superseded: Option<bool>,
        stored_end: Option<i64>,
        log_end: i64,
        keeps_uploads: bool,
    ) -> String {
        let described = DescribeTieringResponse {
            brokers: vec![TieringBroker {
                is_superseded,
                ..TieringBroker::default()
            }],
            conflicts: vec![TierConflict {
                topic: "orders".to_owned(),
                partition: 0,
                stored_end_offset: stored_end,
                diverging_offset: 100,
                log_end_offset: log_end,
            }],
            ..DescribeTieringResponse::default()
        };
        of_claim(&described, keeps_uploads).losses.concat()
    }

    #[test]
    fn a_claim_names_a_loss_only_if_there_may_be_one() {
        assert_eq!(losses(Some(false), None, 120, true), "");
        assert_eq!(losses(Some(true), Some(200), 100, true), "");
        assert_eq!(losses(Some(true), Some(100), 120, false), "");
        assert!(losses(Some(true), Some(200), 120, true).contains("records at offsets 100 to 119"));
        assert!(losses(Some(true), Some(200), 120, false).contains("uploads at offsets 100 to 199"));
        assert!(losses(Some(true), None, 120, true).contains("possibly records from offset 100"));
        assert!(losses(None, Some(100), 100, true).starts_with("unknown"));
    }
}
