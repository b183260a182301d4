//! The `/readyz` check: the broker serves clients, and its replicas have been in sync since it started.
//!
//! A rolling restart stops the next broker when this one is ready, so readiness waits for exactly those replicas that
//! can catch up. Otherwise one failed disk, or a cluster that starts one broker at a time, would block it forever. A
//! replica that lags later does not affect readiness, because the broker still serves its clients.

use std::collections::BTreeSet;
use std::sync::Arc;

use metadata::{ClusterImage, PartitionRegistration};
use protocol::{BrokerId, DirectoryId, TopicPartition};
use tokio::sync::watch;

use super::slow_catch_up::{SlowCatchUp, SlowReplica};
use broker::context::BrokerContext;
use broker::control_plane::session::SessionStatus;
use server::http::Readiness;

/// A log directory counts as saturated for this long after a writer has waited for it.
const SATURATED_TIME: std::time::Duration = std::time::Duration::from_secs(10);

/// Tracks whether the broker's replicas have caught up since startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartupReplicaCatchUpState {
    /// The client listeners are not serving yet, so tracking has not started.
    NotStarted,
    /// This many replicas are catching up. They are not named, because `/readyz` is unauthenticated.
    CatchingUp(usize),
    /// The replicas have caught up. This state is final.
    Done,
}

/// Computes the `/readyz` result: ready, or the first condition that is not met yet.
pub(super) fn readiness(status: SessionStatus, sync: StartupReplicaCatchUpState) -> Readiness {
    let detail = if status.rejects_quorum {
        "the controllers do not have the metadata that this broker has applied; see the broker's log"
            .to_owned()
    } else if status.is_ready() {
        match sync {
            StartupReplicaCatchUpState::NotStarted => "opening the client ports".to_owned(),
            StartupReplicaCatchUpState::CatchingUp(count) => {
                format!("replicas that are not in sync yet: {count}")
            }
            StartupReplicaCatchUpState::Done if status.registered => "ready".to_owned(),
            StartupReplicaCatchUpState::Done => {
                "serving without a controller; do not restart this broker".to_owned()
            }
        }
    } else if !status.registered {
        "not registered with an active controller".to_owned()
    } else if !status.caught_up {
        "catching up with the cluster's metadata".to_owned()
    } else {
        "fenced by the controller".to_owned()
    };
    Readiness {
        ready: status.is_ready() && sync == StartupReplicaCatchUpState::Done,
        detail,
    }
}

/// Publishes the replicas' catch-up progress to `sync`. It starts when the client ports are `open`, and ends at
/// [`StartupReplicaCatchUpState::Done`].
pub(super) async fn follow_initial_sync(
    broker: Arc<BrokerContext>,
    mut open: watch::Receiver<bool>,
    sync: watch::Sender<StartupReplicaCatchUpState>,
) -> Result<(), watch::error::RecvError> {
    // From here on, the image has this process's registration, which removed the previous process from every ISR.
    open.wait_for(|open| *open).await?;
    let (mut images, mut failures) = (broker.images.subscribe(), broker.replicas.failures());
    let mut pending = CatchingUpReplicas::of(broker.config.node_id, &broker.images.current());
    let mut slow_catch_up = SlowCatchUp::default();
    loop {
        let image = Arc::clone(&images.borrow_and_update());
        let faults = DiskFaults {
            failed_replicas: broker
                .replicas
                .failed_replicas()
                .into_iter()
                .chain(broker.replicas.waiting_for_store())
                .collect(),
            full_directories: broker.replicas.full_directories(),
        };
        let slow = replicas_on_slow_disks(&broker, &image, &faults);
        let on_slow_disks: BTreeSet<_> = slow.iter().map(|replica| replica.partition).collect();
        let mut awaited = pending.advance(&image, &faults);
        awaited.retain(|tp| !on_slow_disks.contains(tp));
        let behind = awaited.len() + slow_catch_up.advance(&slow, tokio::time::Instant::now());
        if behind == 0 {
            let after_ms = broker.started.elapsed().as_millis() as u64;
            tracing::info!(
                after_ms,
                outside_isr_on_slow_disks = slow.len(),
                "startup catch-up is complete: every replica that can catch up is in sync"
            );
            sync.send_replace(StartupReplicaCatchUpState::Done);
            return Ok(());
        }
        sync.send_replace(StartupReplicaCatchUpState::CatchingUp(behind));
        tokio::select! {
            changed = images.changed() => changed?,
            changed = failures.changed() => changed?,
            // Nothing announces a slow replica's progress, or that a follower waits for the object store.
            () = tokio::time::sleep(std::time::Duration::from_millis(500)) => {}
        }
    }
}

/// The replicas on slow or saturated disks that are outside the ISR and can catch up. That includes those that were in sync before
/// their disk was demoted, because they may have fallen far behind since.
fn replicas_on_slow_disks(
    broker: &BrokerContext,
    image: &ClusterImage,
    faults: &DiskFaults,
) -> Vec<SlowReplica> {
    let (me, slow) = (broker.config.node_id, broker.replicas.slow_disks());
    // A disk that only copies is never demoted for its throughput, even if it stores less than is written.
    let saturated: Vec<_> = broker
        .logs
        .sync_totals()
        .into_iter()
        .filter(|(_, totals)| {
            totals
                .writes
                .since_wait
                .is_some_and(|since| since < SATURATED_TIME)
        })
        .map(|(directory, _)| directory)
        .collect();
    if saturated.is_empty() && !slow.directories.keys().any(|(id, _)| *id == me) {
        return Vec::new();
    }
    let outside = CatchingUpReplicas::of(me, image).advance(image, faults);
    let replicas = outside.into_iter().filter_map(|tp| {
        let (replica, partition) = (broker.replicas.partition(tp).ok()?, image.partition(tp)?);
        let directory = partition.directory_of(me)?;
        let is_slow = slow.directories.contains_key(&(me, directory)) || saturated.contains(&directory);
        let min_isr = metadata::configs::min_insync_replicas(image, replica.topic(), partition);
        is_slow.then(|| SlowReplica {
            partition: tp,
            durable: replica.offsets().durable,
            leader_high_watermark: replica.leader_high_watermark(),
            is_excluded: slow.excludes(image, partition, me, min_isr),
        })
    });
    replicas.collect()
}

/// The failed replicas and full log directories that this broker knows about locally, which the metadata may not show
/// yet.
#[derive(Debug, Default)]
struct DiskFaults {
    failed_replicas: BTreeSet<TopicPartition>,
    full_directories: Vec<DirectoryId>,
}

/// Replicas that the broker had at its start and that have not been in sync since.
#[derive(Debug)]
struct CatchingUpReplicas {
    broker: BrokerId,
    replicas: Vec<TopicPartition>,
}

impl CatchingUpReplicas {
    fn of(broker: BrokerId, image: &ClusterImage) -> Self {
        let replicas = image.partitions_by_broker.get(&broker);
        Self {
            broker,
            replicas: replicas.into_iter().flatten().copied().collect(),
        }
    }

    /// Drops the replicas that are in sync or removed. Returns the remaining ones that readiness should wait for.
    fn advance(&mut self, image: &ClusterImage, faults: &DiskFaults) -> Vec<TopicPartition> {
        let me = self.broker;
        self.replicas.retain(|&tp| {
            let partition = image.partition(tp);
            partition.is_some_and(|known| known.replicas.contains(&me) && !known.isr.contains(&me))
        });
        let awaited = self.replicas.iter().copied().filter(|&tp| {
            let partition = image.partition(tp);
            !faults.failed_replicas.contains(&tp)
                && partition.is_some_and(|known| self.is_awaited(image, known, faults))
        });
        awaited.collect()
    }

    fn is_awaited(
        &self,
        image: &ClusterImage,
        partition: &PartitionRegistration,
        faults: &DiskFaults,
    ) -> bool {
        let (Some(me), Some(directory)) = (
            image.brokers.get(&self.broker),
            partition.directory_of(self.broker),
        ) else {
            return false;
        };
        let can_write = me.has_online(directory) && !faults.full_directories.contains(&directory);
        // The entry that unfences this broker may make it the leader, and may not be applied yet.
        let has_source = partition.leader.is_some() || me.fenced;
        // Skip a replica that a reassignment is adding. It may take hours, and the partition has its replication factor
        // without it.
        can_write && has_source && !partition.adding.contains(&me.id)
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_images::{DISK, ME, image, partition, tp};
    use super::*;

    fn awaited(image: &ClusterImage, faults: &DiskFaults) -> Vec<TopicPartition> {
        CatchingUpReplicas::of(ME, image).advance(image, faults)
    }

    fn behind() -> PartitionRegistration {
        partition(&[1, 2, 3], &[2, 3])
    }

    fn in_sync() -> PartitionRegistration {
        partition(&[1, 2, 3], &[2, 3, 1])
    }

    #[test]
    fn readiness_reports_the_unmet_condition() {
        let mut status = SessionStatus::default();
        let waits_for = |status, sync| {
            let Readiness { ready, detail } = readiness(status, sync);
            assert!(!ready, "{detail}");
            detail
        };
        assert!(waits_for(status, StartupReplicaCatchUpState::Done).contains("not registered"));
        status.registered = true;
        assert!(waits_for(status, StartupReplicaCatchUpState::Done).contains("catching up"));
        status.caught_up = true;
        assert!(waits_for(status, StartupReplicaCatchUpState::Done).contains("fenced"));
        status.unfenced = true;
        assert!(waits_for(status, StartupReplicaCatchUpState::NotStarted).contains("client ports"));
        assert!(waits_for(status, StartupReplicaCatchUpState::CatchingUp(7)).ends_with("not in sync yet: 7"));
        assert!(readiness(status, StartupReplicaCatchUpState::Done).ready);
    }

    #[test]
    fn each_replica_must_be_in_sync_once_but_not_simultaneously() {
        let (start, faults) = (image([behind(), behind()]), DiskFaults::default());
        let mut pending = CatchingUpReplicas::of(ME, &start);
        assert_eq!(pending.advance(&start, &faults), [tp(0), tp(1)]);
        assert_eq!(pending.advance(&image([in_sync(), behind()]), &faults), [tp(1)]);
        assert_eq!(pending.advance(&image([behind(), in_sync()]), &faults), []);
    }

    #[test]
    fn replicas_that_are_deleted_moved_away_or_assigned_later_are_not_awaited() {
        let elsewhere = || partition(&[2, 3], &[2, 3]);
        let mut pending = CatchingUpReplicas::of(ME, &image([elsewhere(), behind(), behind()]));
        let later = image([behind(), elsewhere()]);
        assert_eq!(pending.advance(&later, &DiskFaults::default()), []);
    }

    #[test]
    fn a_leaderless_partition_is_awaited_only_while_this_broker_may_be_about_to_lead_it() {
        let mut cold = image([partition(&[1, 2, 3], &[])]);
        assert_eq!(awaited(&cold, &DiskFaults::default()), []);
        Arc::make_mut(&mut cold.brokers[&ME]).fenced = true;
        assert_eq!(awaited(&cold, &DiskFaults::default()), [tp(0)]);
    }

    #[test]
    fn a_replica_that_is_being_added_is_not_awaited_but_one_that_is_being_removed_is() {
        let (mut added, mut removed) = (behind(), behind());
        added.adding.push(ME);
        removed.removing.push(ME);
        assert_eq!(awaited(&image([added, removed]), &DiskFaults::default()), [tp(1)]);
    }

    #[test]
    fn replicas_that_cannot_be_written_are_not_awaited() {
        let mut both = image([behind(), behind()]);
        let mut faults = DiskFaults::default();
        faults.failed_replicas.insert(tp(0));
        assert_eq!(awaited(&both, &faults), [tp(1)]);
        faults.full_directories.push(DISK);
        assert_eq!(awaited(&both, &faults), []);
        Arc::make_mut(&mut both.brokers[&ME]).log_dirs.clear();
        assert_eq!(awaited(&both, &DiskFaults::default()), []);
    }
}
