//! Brokers' log directories (KIP-858): chooses the emptiest, handles failures, and records where a broker has placed
//! its replicas.

use std::collections::BTreeMap;

use metadata::{BrokerRegistration, PartitionRegistration, records};
use protocol::{
    BrokerEpoch, BrokerId, DirectoryId, PartitionIndex, TopicId, TopicPartition,
    grpc::v1::{
        AssignDirectoriesRequest, BrokerChangeRecord, DirectoryAssignment, DirectoryIds, KafkaError,
        MetadataRecord, metadata_record::Record,
    },
};

use super::{
    AssignDirectoryError, BrokerError, ControllerResult, DecisionContext,
    absent::is_absent,
    brokers::fail_replicas,
    kafka_error,
    partition_change::{PartitionChange, partitions_of},
    success,
};

/// How many replicas the metadata has in each online directory of one broker.
#[derive(Clone, Debug, Default)]
pub(super) struct DirectoryReplicaCounts(Vec<(DirectoryId, usize)>);

impl DirectoryReplicaCounts {
    /// Creates the counts for `directories`, which are in the order of `log.dirs`. `filled` returns the number of
    /// replicas in a directory.
    pub(super) fn new(directories: &[DirectoryId], filled: impl Fn(DirectoryId) -> usize) -> Self {
        let count = |&id| (id, filled(id));
        Self(directories.iter().map(count).collect())
    }

    /// Counts the replicas that the metadata image assigns to each log directory of a registering broker.
    pub(super) fn of(view: DecisionContext<'_>, registration: &BrokerRegistration) -> Self {
        let mut filled = BTreeMap::new();
        for tp in partitions_of(view, registration.id) {
            let directory = view
                .image
                .partition(tp)
                .and_then(|partition| partition.directory_of(registration.id));
            *filled.entry(directory.unwrap_or(DirectoryId::ZERO)).or_default() += 1;
        }
        Self::new(&registration.log_dirs, |id| filled.get(&id).copied().unwrap_or(0))
    }

    /// Chooses the first directory with the fewest replicas and increments its count. Returns the zero id if there is
    /// no directory.
    pub(super) fn take_emptiest(&mut self) -> DirectoryId {
        self.take_best(|_| ())
    }

    /// Like [`Self::take_emptiest`], but chooses only among the log directories with the lowest `rank`.
    pub(super) fn take_best<R: Ord>(&mut self, rank: impl Fn(DirectoryId) -> R) -> DirectoryId {
        let emptiest = self
            .0
            .iter_mut()
            .min_by_key(|(id, replicas)| (rank(*id), *replicas));
        emptiest.map_or(DirectoryId::ZERO, |(id, replicas)| {
            *replicas += 1;
            *id
        })
    }
}

/// Handles the failure of log directories on a live broker. They are removed from its registration, and their replicas
/// lose ISR membership and leadership as in [`fail_replicas`]. Directories that are already offline or were never
/// registered change nothing.
pub fn fail_directories(
    view: DecisionContext<'_>,
    broker: BrokerId,
    epoch: BrokerEpoch,
    offline: &[DirectoryId],
) -> Result<ControllerResult<()>, BrokerError> {
    let registration = view.incarnation(broker, epoch)?;
    let (gone, online): (Vec<DirectoryId>, Vec<DirectoryId>) = registration
        .log_dirs
        .iter()
        .copied()
        .partition(|id| offline.contains(id));
    let failed: Vec<_> = partitions_of(view, broker)
        .filter(|&tp| {
            let directory = view
                .image
                .partition(tp)
                .and_then(|partition| partition.directory_of(broker));
            directory.is_some_and(|directory| offline.contains(&directory))
        })
        .collect();
    let mut outcome = fail_replicas(view, broker, epoch, &failed)?;
    if !gone.is_empty() {
        let change = records::record(Record::BrokerChange(BrokerChangeRecord {
            broker_id: broker.get(),
            broker_epoch: epoch.get(),
            log_dirs: Some(DirectoryIds {
                ids: online.iter().map(|id| id.to_vec().into()).collect(),
            }),
            ..BrokerChangeRecord::default()
        }));
        outcome.records.insert(0, change);
    }
    Ok(outcome)
}

/// Records which directories hold a broker's replicas. Each assignment is decided separately, in request order, and one
/// that is already recorded succeeds without a record. The whole request is rejected only if the sender is not the
/// registered incarnation.
pub fn assign_directories(
    view: DecisionContext<'_>,
    request: &AssignDirectoriesRequest,
) -> Result<ControllerResult<Vec<KafkaError>>, BrokerError> {
    let broker = BrokerId(request.broker_id);
    let registration = view.incarnation(broker, BrokerEpoch(request.broker_epoch))?;
    let mut new_records = Vec::new();
    let results = request
        .assignments
        .iter()
        .map(
            |requested_change| match assign(view, registration, requested_change) {
                Ok(record) => {
                    new_records.extend(record);
                    success()
                }
                Err(error) => kafka_error(&error),
            },
        )
        .collect();
    Ok(ControllerResult {
        records: new_records,
        reply: results,
    })
}

fn assign(
    view: DecisionContext<'_>,
    broker: &BrokerRegistration,
    requested_change: &DirectoryAssignment,
) -> Result<Option<MetadataRecord>, AssignDirectoryError> {
    let directory = DirectoryId::from_slice(&requested_change.directory)
        .filter(|id| !id.is_zero())
        .ok_or(AssignDirectoryError::Malformed)?;
    let topic_id = TopicId::from_slice(&requested_change.topic_id).ok_or(AssignDirectoryError::Malformed)?;
    let tp = TopicPartition::new(topic_id, PartitionIndex(requested_change.partition));
    let change = PartitionChange::of(view, tp).ok_or(AssignDirectoryError::UnknownPartition)?;
    let partition = change.old();
    if !partition.replicas.contains(&broker.id) {
        return Err(AssignDirectoryError::NotReplica { broker: broker.id });
    }
    if !broker.log_dirs.contains(&directory) {
        return Err(AssignDirectoryError::NotOnline { directory });
    }
    if let Some(home) = partition.directory_of(broker.id).filter(|&home| is_absent(home)) {
        // The partition is waiting for the absent directory. A copy in another directory cannot replace it.
        return Err(AssignDirectoryError::NotOnline { directory: home });
    }
    let directories = moved_to(partition, broker.id, directory);
    Ok(change
        .with_directories(directories)
        .record(|id| view.is_eligible(id)))
}

/// Returns the partition's list of log directories, with the entry for the broker's replica replaced by `directory`.
pub(super) fn moved_to(
    partition: &PartitionRegistration,
    broker: BrokerId,
    directory: DirectoryId,
) -> Vec<DirectoryId> {
    let replicas = partition.replicas.iter().zip(&partition.directories);
    replicas
        .map(|(&replica, &known)| if replica == broker { directory } else { known })
        .collect()
}
