//! Share sessions: one per group and member on each broker, with the partitions that the member fetches.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use protocol::log_limiter::LogRateLimiter;
use protocol::{ErrorCode, TopicPartition};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::acknowledgements::ShareError;
use super::delivery::Delivery;
use super::fetch::ShareFetchTarget;
use super::group::ShareSettingsCache;
use super::partition::SharePartition;
use crate::metric_names;

/// The session epoch that opens a session.
pub const INITIAL_EPOCH: i32 = 0;
/// The session epoch that closes a session.
pub const FINAL_EPOCH: i32 = -1;

/// The maximum number of partitions in one session, and in all sessions of a broker.
const MAX_SESSION_PARTITIONS: usize = 20_000;
const MAX_PARTITIONS: usize = 1_000_000;

/// A group id and a member id.
type SessionKey = (Arc<str>, Arc<str>);

/// A share partition that a session fetches from.
#[derive(Clone, Debug)]
pub(crate) struct AttachedPartition {
    pub(super) partition: Arc<SharePartition>,
    /// The version of the window that must be committed before the session gets records.
    pub(super) required_version: u64,
}

#[derive(Debug)]
struct SessionPartition {
    /// False once the member has forgotten the partition. The entry stays while the member has locks there.
    is_fetched: bool,
    partition: Option<Arc<SharePartition>>,
    required_version: Option<u64>,
    reported_error: Option<ErrorCode>,
    _slot: OwnedSemaphorePermit,
}

impl SessionPartition {
    fn forget(&mut self) {
        (self.is_fetched, self.required_version, self.reported_error) = (false, None, None);
    }
}

#[derive(Debug)]
struct SessionState {
    next_epoch: i32,
    partitions: BTreeMap<TopicPartition, SessionPartition>,
    /// The last partition that delivered records. The next fetch begins after it, so that none starves.
    last_served: Option<TopicPartition>,
}

/// One member's share session.
#[derive(Debug)]
pub struct ShareSession {
    pub(crate) member: Arc<str>,
    pub(crate) settings: ShareSettingsCache,
    /// Cancelled when the session is closed or replaced.
    pub(super) ended: CancellationToken,
    registry: Weak<ShareSessions>,
    state: Mutex<SessionState>,
}

/// All share sessions of a broker.
#[derive(Debug)]
pub(crate) struct ShareSessions {
    sessions: Mutex<HashMap<SessionKey, Arc<ShareSession>>>,
    max_sessions: usize,
    partition_slots: Arc<Semaphore>,
    limit_log: LogRateLimiter,
}

impl ShareSessions {
    pub(super) fn new(max_sessions: usize) -> Self {
        Self {
            sessions: Mutex::default(),
            max_sessions,
            partition_slots: Arc::new(Semaphore::new(MAX_PARTITIONS)),
            limit_log: LogRateLimiter::new(),
        }
    }

    /// Builds the error for a session above a limit, and logs it, because clients retry it without telling the application.
    fn limit_reached(&self, group: &str, why: String) -> ShareError {
        if let Some(turn) = self.limit_log.may_log() {
            tracing::warn!(
                group = format!("{group:.300}"),
                "rejected a share consumer: {why}{turn}"
            );
        }
        ShareError::new(ErrorCode::ShareSessionLimitReached, why)
    }

    /// Opens a session that lasts at most as long as `connection`. It replaces an existing session of the member, and
    /// takes over its locks.
    pub(super) fn open(
        self: &Arc<Self>,
        settings: ShareSettingsCache,
        member: &str,
        connection: &ConnectionShareSessions,
    ) -> Result<Arc<ShareSession>, ShareError> {
        let key: SessionKey = (Arc::clone(&settings.group_id), member.into());
        let mut sessions = self.sessions.lock();
        let mut partitions = match sessions.get(&key) {
            Some(previous) => {
                previous.ended.cancel();
                std::mem::take(&mut previous.state.lock().partitions)
            }
            None if sessions.len() >= self.max_sessions => {
                return Err(self.limit_reached(
                    &key.0,
                    format!(
                        "the broker has {} share sessions; close consumers or raise group.share.max.share.sessions",
                        sessions.len()
                    ),
                ));
            }
            None => BTreeMap::new(),
        };
        partitions.values_mut().for_each(SessionPartition::forget);
        let session = Arc::new(ShareSession {
            member: Arc::clone(&key.1),
            settings,
            ended: CancellationToken::new(),
            registry: Arc::downgrade(self),
            state: Mutex::new(SessionState {
                next_epoch: 1,
                partitions,
                last_served: None,
            }),
        });
        sessions.insert(key, Arc::clone(&session));
        metrics::gauge!(metric_names::SHARE_SESSIONS).set(sessions.len() as f64);
        drop(sessions);
        let mut opened = connection.0.lock();
        opened.retain(|session| session.strong_count() > 0);
        opened.push(Arc::downgrade(&session));
        Ok(session)
    }

    /// Finds the session of a request with any epoch but the initial one, and advances its epoch.
    pub(crate) fn resume(
        &self,
        group: &str,
        member: &str,
        epoch: i32,
    ) -> Result<Arc<ShareSession>, ShareError> {
        let key: SessionKey = (group.into(), member.into());
        let session = self.sessions.lock().get(&key).cloned();
        let session = session.ok_or(ErrorCode::ShareSessionNotFound)?;
        if epoch != FINAL_EPOCH {
            let mut state = session.state.lock();
            if epoch != state.next_epoch {
                return Err(ShareError::new(
                    ErrorCode::InvalidShareSessionEpoch,
                    format!(
                        "the session expects epoch {}, not {epoch}; open a new session",
                        state.next_epoch
                    ),
                ));
            }
            state.next_epoch = epoch.checked_add(1).unwrap_or(1);
        }
        Ok(session)
    }
}

impl ShareSession {
    /// Adds partitions, and then forgets others. A session that would exceed a limit is closed.
    pub(crate) fn update(
        &self,
        added: &[TopicPartition],
        forgotten: &[TopicPartition],
    ) -> Result<(), ShareError> {
        let registry = self.registry.upgrade().ok_or(ErrorCode::ShareSessionNotFound)?;
        let mut state = self.state.lock();
        for tp in added {
            if let Some(known) = state.partitions.get_mut(tp) {
                known.is_fetched = true;
                continue;
            }
            let slot = Arc::clone(&registry.partition_slots).try_acquire_owned().ok();
            let Some(slot) = slot.filter(|_| state.partitions.len() < MAX_SESSION_PARTITIONS) else {
                drop(state);
                self.close();
                return Err(registry.limit_reached(
                    &self.settings.group_id,
                    format!(
                        "a share session holds at most {MAX_SESSION_PARTITIONS} partitions, and all sessions of a broker \
                         {MAX_PARTITIONS}; subscribe to fewer topics"
                    ),
                ));
            };
            let entry = SessionPartition {
                is_fetched: true,
                partition: None,
                required_version: None,
                reported_error: None,
                _slot: slot,
            };
            state.partitions.insert(*tp, entry);
        }
        for tp in forgotten {
            if let Some(known) = state.partitions.get_mut(tp) {
                known.forget();
            }
        }
        state.partitions.retain(|_, known| {
            known.is_fetched
                || known
                    .partition
                    .as_ref()
                    .is_some_and(|partition| partition.has_locks_of(&self.member))
        });
        Ok(())
    }

    /// The partitions to fetch from, in the order of their turn. `authorize` is called for each of them, and `open` for
    /// those without an open window.
    pub(crate) fn targets(
        &self,
        mut authorize: impl FnMut(TopicPartition) -> Result<(), ErrorCode>,
        open: impl Fn(TopicPartition) -> Result<Arc<SharePartition>, ErrorCode>,
    ) -> Vec<ShareFetchTarget> {
        let mut state = self.state.lock();
        let fetched = state.partitions.iter_mut().filter(|(_, known)| known.is_fetched);
        let targets = fetched.map(|(&tp, known)| {
            let partition = authorize(tp).and_then(|()| {
                if known
                    .partition
                    .take_if(|partition| partition.stored_version().is_err())
                    .is_some()
                {
                    known.required_version = None;
                }
                let partition = known.partition.clone().map_or_else(|| open(tp), Ok)?;
                known.partition = Some(Arc::clone(&partition));
                Ok(AttachedPartition {
                    required_version: *known
                        .required_version
                        .get_or_insert_with(|| partition.revalidate()),
                    partition,
                })
            });
            ShareFetchTarget {
                tp,
                partition,
                reported_error: known.reported_error,
                delivery: Delivery::default(),
            }
        });
        let mut targets: Vec<_> = targets.collect();
        let served = targets.partition_point(|target| Some(target.tp) <= state.last_served);
        targets.rotate_left(served);
        targets
    }

    /// Records what a fetch reports.
    pub(crate) fn responded(&self, targets: &[ShareFetchTarget]) {
        let mut state = self.state.lock();
        for target in targets {
            if !target.delivery.acquired.is_empty() {
                state.last_served = Some(target.tp);
            }
            if target.error() != target.reported_error
                && let Some(known) = state.partitions.get_mut(&target.tp)
            {
                known.reported_error = target.error();
            }
        }
    }

    /// Ends the session and releases the member's records, unless another session has replaced it.
    pub(crate) fn close(&self) {
        let Some(registry) = self.registry.upgrade() else {
            return;
        };
        let key = (Arc::clone(&self.settings.group_id), Arc::clone(&self.member));
        // The lock is held throughout, so the records of the member's next session are not released.
        let mut sessions = registry.sessions.lock();
        if sessions
            .get(&key)
            .is_some_and(|known| std::ptr::eq(Arc::as_ptr(known), self))
        {
            sessions.remove(&key);
            self.ended.cancel();
            metrics::gauge!(metric_names::SHARE_SESSIONS).set(sessions.len() as f64);
            let partitions = std::mem::take(&mut self.state.lock().partitions);
            for partition in partitions.into_values().filter_map(|known| known.partition) {
                partition.release_member(&self.member);
            }
        }
    }
}

/// The share sessions that a connection has opened. Dropping it closes them.
#[derive(Debug, Default)]
pub struct ConnectionShareSessions(Mutex<Vec<Weak<ShareSession>>>);

impl Drop for ConnectionShareSessions {
    fn drop(&mut self) {
        for session in self.0.get_mut().iter().filter_map(Weak::upgrade) {
            session.close();
        }
    }
}
