//! Share consumption at a partition's leader (KIP-932): sessions, record locks and acknowledgements.
//!
//! `window` is the pure state of one group in one partition. `partition` and `delivery` connect it to the log, and
//! `relay::share` stores it at the group's coordinator and writes its dead letters. Memory changes first, and a client
//! gets its confirmation after the write. A failed write is repeated, never rolled back, so a crash only causes
//! redelivery.
//!
//! Locks are taken in this order: the sessions, one session, the groups, one partition, its queues.

mod acknowledgements;
mod delivery;
mod fetch;
mod group;
mod partition;
mod session;
mod waiters;
mod window;
mod write_batching;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use protocol::grpc::v1::ShareWindowStatus;
use protocol::{ErrorCode, TopicPartition};
use replication::Partition;
use tokio_util::sync::CancellationToken;

pub use self::acknowledgements::{
    AcknowledgeType, Acknowledgement, AcknowledgementsByPartition, ShareError, parse_acknowledgements,
};
pub(crate) use self::delivery::Delivery;
pub use self::fetch::{ShareFetchLimits, fetch};
pub(crate) use self::group::ShareGroup;
use self::group::ShareSettingsCache;
pub(crate) use self::partition::SharePartition;
use self::session::ShareSessions;
pub use self::session::{ConnectionShareSessions, FINAL_EPOCH, INITIAL_EPOCH, ShareSession};
pub(crate) use self::window::DeadLetterCause;
pub use self::window::{DeadLetterRange, FetchBudget};
use crate::config::BrokerConfig;
use crate::control_plane::session::MetadataImageStore;

#[derive(Debug)]
struct GroupPartitions {
    group: Arc<ShareGroup>,
    partitions: HashMap<TopicPartition, Arc<SharePartition>>,
}

/// The share sessions of a broker, and the windows in the partitions that it leads.
#[derive(Debug)]
pub struct SharePartitionManager {
    config: Arc<BrokerConfig>,
    images: MetadataImageStore,
    pub(crate) sessions: Arc<ShareSessions>,
    groups: Mutex<HashMap<Arc<str>, GroupPartitions>>,
    /// Ends the groups' tasks.
    pub(crate) stop: CancellationToken,
}

impl SharePartitionManager {
    pub fn new(config: Arc<BrokerConfig>, images: MetadataImageStore, stop: CancellationToken) -> Self {
        Self {
            sessions: Arc::new(ShareSessions::new(config.groups.share.max_share_sessions)),
            config,
            images,
            groups: Mutex::default(),
            stop,
        }
    }

    fn settings_of(&self, group: &str) -> ShareSettingsCache {
        ShareSettingsCache::new(group.into(), Arc::clone(&self.config), self.images.clone())
    }

    /// Opens or replaces a member's session.
    pub(crate) fn open_session(
        &self,
        group: &str,
        member: &str,
        connection: &ConnectionShareSessions,
    ) -> Result<Arc<ShareSession>, ShareError> {
        self.sessions.open(self.settings_of(group), member, connection)
    }

    /// The group's window in a partition that this broker leads, which is opened if necessary. `start` is called for a
    /// group that had none, and must start a task that serves it until [`Self::sweep`] returns false.
    pub(crate) fn open_partition(
        &self,
        group: &str,
        replica: Arc<Partition>,
        start: impl FnOnce(Arc<ShareGroup>),
    ) -> Result<Arc<SharePartition>, ErrorCode> {
        let epoch = replica.leader_epoch().filter(|_| replica.is_leader());
        let epoch = epoch.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let mut groups = self.groups.lock();
        // Windows may outlast their sessions, so the session limit alone does not bound them.
        if groups.len() >= self.config.groups.share.max_share_sessions.saturating_mul(2)
            && !groups.contains_key(group)
        {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let entry = groups.entry(group.into()).or_insert_with(|| {
            let group = Arc::new(ShareGroup::new(self.settings_of(group)));
            start(Arc::clone(&group));
            let partitions = HashMap::new();
            GroupPartitions { group, partitions }
        });
        let tp = replica.tp();
        if let Some(known) = entry
            .partitions
            .get(&tp)
            .filter(|known| known.check_open().is_ok())
        {
            return Ok(Arc::clone(known));
        }
        let opened = SharePartition::open(Arc::clone(&entry.group), replica, epoch);
        entry.partitions.insert(tp, Arc::clone(&opened));
        Ok(opened)
    }

    /// The window that holds a group's locks in a partition.
    pub(crate) fn locks_in(
        &self,
        group: &str,
        replica: &Partition,
    ) -> Result<Arc<SharePartition>, ShareError> {
        let groups = self.groups.lock();
        match groups
            .get(group)
            .and_then(|entry| entry.partitions.get(&replica.tp()))
        {
            Some(partition) => Ok(Arc::clone(partition)),
            None if replica.is_leader() => Err(partition::no_locks()),
            None => Err(ErrorCode::NotLeaderOrFollower.into()),
        }
    }

    pub(crate) fn partitions_of(&self, group: &str) -> Vec<Arc<SharePartition>> {
        let groups = self.groups.lock();
        let entry = groups.get(group);
        entry.map_or_else(Vec::new, |entry| entry.partitions.values().cloned().collect())
    }

    /// Expires a group's locks, and drops the windows that are closed or that nobody uses. Returns whether the group has
    /// windows left.
    pub(crate) fn sweep(&self, group: &str) -> bool {
        let now = Instant::now();
        for partition in self.partitions_of(group) {
            if partition.check_open().is_ok() {
                partition.sweep(now);
            }
        }
        let mut groups = self.groups.lock();
        let Some(entry) = groups.get_mut(group) else {
            return false;
        };
        // Sessions and requests hold the other references, and they get them under this lock.
        entry.partitions.retain(|_, partition| {
            partition.stored_version().is_ok() && (Arc::strong_count(partition) > 1 || !partition.is_idle())
        });
        !entry.partitions.is_empty() || groups.remove(group).is_none()
    }

    /// The state of a group's windows on this broker.
    pub fn inspect(&self, group: &str) -> Vec<ShareWindowStatus> {
        let partitions = self.partitions_of(group);
        partitions
            .iter()
            .filter_map(|partition| partition.status())
            .collect()
    }

    /// The windows that are full or whose dead letters cannot be written, with their groups.
    pub(crate) fn stalled(&self) -> Vec<(String, ShareWindowStatus)> {
        let groups: Vec<Arc<str>> = self.groups.lock().keys().cloned().collect();
        let windows = groups.iter().flat_map(|group| {
            let windows = self.inspect(group).into_iter();
            windows.map(move |window| (group.to_string(), window))
        });
        windows
            .filter(|(_, window)| window.full || !window.dead_letter_error.is_empty())
            .collect()
    }
}
