//! Elects leaders for partitions whose replica had failed on a live broker and is usable again.

use protocol::{BrokerEpoch, BrokerId, TopicPartition};

use super::{BrokerError, ControllerResult, DecisionContext, partition_change::PartitionChange};

/// Elects the broker as the leader of leaderless partitions whose failed replica on this broker is usable again. No
/// other replica needs to be considered, because an eligible one would already be the leader. Eligibility is checked as
/// when a broker is unfenced, and a replica that may lack acknowledged records is not in the ELR. If the partition has
/// a leader, the replica follows it and rejoins the ISR normally.
pub fn recover_replicas(
    view: DecisionContext<'_>,
    broker: BrokerId,
    epoch: BrokerEpoch,
    recovered: &[TopicPartition],
) -> Result<ControllerResult<()>, BrokerError> {
    view.incarnation(broker, epoch)?;
    let new_records = recovered.iter().filter_map(|&tp| {
        let change = PartitionChange::of(view, tp)?;
        if change.old().leader.is_some() {
            return None;
        }
        change.record(|id| id == broker && view.is_eligible(id))
    });
    Ok(ControllerResult {
        records: new_records.collect(),
        reply: (),
    })
}
