//! Keeps a machine that has been replaced from taking its broker id back while its successor is down.
//!
//! It would lock the successor out, and the successor's replicas would be rebuilt on disks that are about to be erased. No record of
//! the replacement is needed: the old machine has been in the cluster, but only before the registered one, which has another
//! address and none of its log directories.

use metadata::BrokerRegistration;
use protocol::{DirectoryId, grpc::v1::Register};

use super::{DecisionContext, RegisterError, absent::is_placeholder_for, partition_change::partitions_of};

/// Fails if `request` comes from a predecessor of the registered broker. `candidate` is the registration that it would get.
///
/// A predecessor is admitted if a partition waits for one of its directories, because that may hold the only copy.
pub(super) fn check_not_replaced(
    view: DecisionContext<'_>,
    request: &Register,
    candidate: &BrokerRegistration,
) -> Result<(), RegisterError> {
    let broker = candidate.id;
    let Some(known) = view.image.brokers.get(&broker) else {
        return Ok(());
    };
    // A broker epoch is a metadata offset. A process that was only cut off still reports the epochs from before its start.
    let last_seen = request
        .log_dir_epochs
        .iter()
        .copied()
        .fold(request.metadata_offset, i64::max);
    let is_predecessor = (0..known.epoch.get()).contains(&last_seen)
        && known.internal_address != candidate.internal_address
        && request.unusable_log_dirs == 0
        && !known.log_dirs.is_empty()
        && !known.log_dirs.iter().any(|dir| candidate.log_dirs.contains(dir));
    let is_awaited = |home: DirectoryId| {
        candidate
            .log_dirs
            .iter()
            .any(|dir| home == *dir || is_placeholder_for(home, *dir))
    };
    let mut homes =
        partitions_of(view, broker).filter_map(|tp| view.image.partition(tp)?.directory_of(broker));
    if is_predecessor && !homes.any(is_awaited) {
        let successor = known.internal_address.clone();
        return Err(RegisterError::Replaced { broker, successor });
    }
    Ok(())
}
