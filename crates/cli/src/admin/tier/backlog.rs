//! What a running cluster has and its backup lacks.

use std::collections::BTreeMap;

use protocol::grpc::v1::{DescribeTieringRequest, TieredTopicStatus};

use crate::admin::{AuthenticatedAdminClient, response_of, units};

/// The part of a tiered topic that is not uploaded.
#[derive(Debug)]
pub(super) struct Backlog {
    /// The number of offsets, which includes transaction markers.
    pub(super) records: u64,
    bytes: u64,
    age_ms: u64,
    /// The number of partitions whose leaders have responded.
    pub(super) partitions: usize,
}

impl Backlog {
    fn of(topic: TieredTopicStatus) -> Self {
        let records = topic.partitions.iter().map(|partition| {
            let uploaded = partition.tiered_end_offset.max(partition.log_start_offset);
            u64::try_from(partition.log_end_offset - uploaded).unwrap_or(0)
        });
        let usage = topic.usage.unwrap_or_default();
        Self {
            records: records.sum(),
            bytes: usage.upload_lag_bytes,
            age_ms: usage.upload_lag_ms,
            partitions: topic.partitions.len(),
        }
    }

    /// Describes the records, if there are any.
    pub(super) fn describe(&self) -> Option<String> {
        let noun = match self.records {
            0 => return None,
            1 => "record that is",
            _ => "records that are",
        };
        Some(format!(
            "{} {noun} not uploaded yet ({}, waiting for {})",
            units::count(self.records),
            units::bytes(self.bytes),
            units::duration(self.age_ms as f64 / 1000.0)
        ))
    }
}

/// The backlog of each tiered topic, or only of `only`.
pub(super) async fn backlogs(
    client: &mut AuthenticatedAdminClient,
    only: Option<&str>,
) -> anyhow::Result<BTreeMap<String, Backlog>> {
    let mut backlogs = BTreeMap::new();
    let request = DescribeTieringRequest {
        topic: only.unwrap_or_default().to_owned(),
    };
    for listed in response_of(client.describe_tiering(request).await)?.topics {
        // Only the description of a single topic has partitions.
        let request = DescribeTieringRequest { topic: listed.name };
        for topic in response_of(client.describe_tiering(request).await)?.topics {
            backlogs.insert(topic.name.clone(), Backlog::of(topic));
        }
    }
    Ok(backlogs)
}
