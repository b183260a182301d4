//! Acquires records from the partitions of a share session, and waits if none are available.

use std::sync::Arc;

use protocol::{ErrorCode, TopicPartition};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::delivery::Delivery;
use super::group::ResolvedShareSettings;
use super::partition::SharePartition;
use super::session::{AttachedPartition, ShareSession};
use super::waiters::Waiter;
use super::window::FetchBudget;
use crate::clients::memory::ClientMemoryPool;
use crate::metric_names;

/// One partition of a fetch.
#[derive(Debug)]
pub struct ShareFetchTarget {
    pub(crate) tp: TopicPartition,
    pub(crate) partition: Result<AttachedPartition, ErrorCode>,
    /// The error in the session's previous response. Only a different one ends the wait, so a client cannot spin.
    pub(super) reported_error: Option<ErrorCode>,
    pub(crate) delivery: Delivery,
}

impl ShareFetchTarget {
    pub(crate) fn error(&self) -> Option<ErrorCode> {
        self.partition.as_ref().err().copied()
    }

    fn is_urgent(&self) -> bool {
        !self.delivery.acquired.is_empty() || self.error().is_some() && self.error() != self.reported_error
    }

    /// The partition, if this session may get records from it.
    fn ready(&mut self) -> Option<Arc<SharePartition>> {
        let attached = self.partition.as_ref().ok()?;
        match attached.partition.stored_version() {
            Ok(version) => (version >= attached.required_version).then(|| Arc::clone(&attached.partition)),
            Err(error) => {
                self.partition = Err(error);
                None
            }
        }
    }
}

/// The limits of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct ShareFetchLimits {
    pub budget: FetchBudget,
    /// The fetch acquires nothing until this many bytes are available or `deadline` has passed, so its locks do not age
    /// while it waits.
    pub min_bytes: u64,
    pub deadline: Instant,
}

/// A fetch's places in the queues of its partitions.
struct WaitRegistration<'a> {
    waiter: Arc<Waiter>,
    partitions: Vec<Arc<SharePartition>>,
    settings: &'a ResolvedShareSettings,
}

impl<'a> WaitRegistration<'a> {
    fn new(targets: &mut [ShareFetchTarget], has_minimum: bool, settings: &'a ResolvedShareSettings) -> Self {
        let wakeup = Notify::new();
        let is_pending = |target: &mut ShareFetchTarget| target.partition.is_ok() && target.ready().is_none();
        let may_pass = has_minimum || targets.iter_mut().any(is_pending);
        let waiter = Arc::new(Waiter { wakeup, may_pass });
        let attached = targets.iter().filter_map(|target| target.partition.as_ref().ok());
        let partitions: Vec<_> = attached.map(|attached| Arc::clone(&attached.partition)).collect();
        for partition in &partitions {
            partition.waiters.push(&waiter);
        }
        Self {
            waiter,
            partitions,
            settings,
        }
    }
}

impl Drop for WaitRegistration<'_> {
    fn drop(&mut self) {
        for partition in &self.partitions {
            if partition.waiters.remove(&self.waiter)
                && matches!(partition.deliverable(self.settings), Ok(Some(_)))
            {
                partition.waiters.wake_first();
            }
        }
    }
}

/// Fills in the deliveries and errors of `targets`, taking records in their order.
pub async fn fetch(
    session: &ShareSession,
    targets: &mut [ShareFetchTarget],
    mut limits: ShareFetchLimits,
    settings: &ResolvedShareSettings,
    memory: &ClientMemoryPool,
) {
    if limits.budget.is_spent() {
        // It can acquire nothing, so it must not take a place in the queues of waiting fetches.
        if Instant::now() < limits.deadline && !targets.iter().any(ShareFetchTarget::is_urgent) {
            session
                .ended
                .run_until_cancelled(sleep_until(limits.deadline))
                .await;
        }
        return;
    }
    let has_minimum = limits.min_bytes > 1;
    let mut registration: Option<WaitRegistration<'_>> = None;
    // Nobody would receive or release what the fetch of a closed or replaced session acquires.
    while !session.ended.is_cancelled() {
        let is_due = Instant::now() >= limits.deadline;
        if is_due || !has_minimum || deliverable_bytes(targets, settings) >= limits.min_bytes {
            acquire(session, targets, &mut limits.budget, settings, memory).await;
        }
        if is_due || limits.budget.is_spent() || targets.iter().any(ShareFetchTarget::is_urgent) {
            return;
        }
        match &registration {
            // The loop looks once more, because a change before the registration has woken nobody.
            None => registration = Some(WaitRegistration::new(targets, has_minimum, settings)),
            Some(registered) => {
                let woken = timeout_at(limits.deadline, registered.waiter.wakeup.notified());
                session.ended.run_until_cancelled(woken).await;
            }
        }
    }
}

fn deliverable_bytes(targets: &mut [ShareFetchTarget], settings: &ResolvedShareSettings) -> u64 {
    let mut total: u64 = 0;
    for target in targets {
        match target
            .ready()
            .map(|partition| partition.deliverable_bytes(settings))
        {
            Some(Ok(bytes)) => total = total.saturating_add(bytes),
            Some(Err(error)) => target.partition = Err(error),
            None => {}
        }
    }
    total
}

async fn acquire(
    session: &ShareSession,
    targets: &mut [ShareFetchTarget],
    budget: &mut FetchBudget,
    settings: &ResolvedShareSettings,
    memory: &ClientMemoryPool,
) {
    for target in targets {
        if budget.is_spent() {
            return;
        }
        let Some(partition) = target.ready() else {
            continue;
        };
        match partition.acquire(session, budget, settings, memory).await {
            Ok(delivery) if delivery.acquired.is_empty() => {}
            Ok(delivery) => {
                let size = delivery.size() as u64;
                partition.replica.traffic().gave(size);
                metrics::counter!(metric_names::TOPIC_BYTES_OUT).increment(size);
                target.delivery = delivery;
            }
            Err(error) => target.partition = Err(error),
        }
    }
}
