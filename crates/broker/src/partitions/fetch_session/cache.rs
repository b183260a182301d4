//! A broker's fetch sessions: their ids, epochs and owners, and the limits on their number and memory.
//!
//! Eviction follows Kafka. A new session may replace one that has been unused for [`EVICTION_AGE`], or a smaller one
//! that is older than that. If neither exists, the client gets no session and keeps sending full fetch requests.

use std::collections::{BTreeSet, HashMap};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use protocol::ErrorCode;
use tokio::time::{Instant, interval};
use tokio_util::sync::CancellationToken;

use super::{FetchSession, ForgottenTopic};
use crate::clients::caller::CallerIdentity;
use crate::metric_names;
use crate::partitions::change_queue::PartitionChangeQueue;
use crate::partitions::fetch_request::FetchTopic;

/// The epoch of a full fetch that asks for a new session, and of one that does not.
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// How long a new session is protected from eviction, and how long an unused one is kept.
pub(super) const EVICTION_AGE: Duration = Duration::from_secs(120);
/// How long an unused session stays subscribed. Consumers that crashed would otherwise add to the cost of every append.
pub(super) const UNSUBSCRIBE_AGE: Duration = Duration::from_secs(5);
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);

/// The session fields of a fetch request, and the partitions that it lists.
#[derive(Clone, Copy, Debug)]
pub struct FetchSessionRequest<'a> {
    pub id: i32,
    pub epoch: i32,
    pub uses_topic_ids: bool,
    pub topics: &'a [FetchTopic],
    pub forgotten: &'a [ForgottenTopic],
}

/// How a fetch request is served.
#[derive(Debug)]
pub enum FetchSessionUse {
    /// As a full fetch without a session.
    Sessionless,
    /// From a new or existing session, to which the request has been applied.
    Session(FetchSessionLease),
    /// With an empty response, because the request removed the session's last partition and so closed it.
    Closed,
}

/// The fetch sessions of one broker. Clones share them.
#[derive(Clone, Debug)]
pub struct FetchSessionCache(Arc<Mutex<SessionTable>>);

#[derive(Debug, Default)]
struct SessionTable {
    max_sessions: usize,
    max_bytes: usize,
    sessions: HashMap<i32, CachedSession>,
    by_last_use: BTreeSet<(Instant, i32)>,
    /// The sessions that were older than [`EVICTION_AGE`] at their last use, by their size in bytes.
    evictable_by_size: BTreeSet<(usize, i32)>,
    bytes: usize,
    partitions: usize,
}

#[derive(Debug)]
struct CachedSession {
    owner: CallerIdentity,
    uses_topic_ids: bool,
    /// The epoch that the next request must have.
    epoch: i32,
    created: Instant,
    last_used: Instant,
    bytes: usize,
    partitions: usize,
    /// The session's queue, through which its removal ends a waiting fetch.
    changes: Arc<PartitionChangeQueue>,
    /// `None` while a request holds the session.
    state: Option<Box<FetchSession>>,
}

/// Removed sessions. Unsubscribing takes time, so they are dropped after the table's lock is released.
type RemovedSessions = Vec<CachedSession>;

impl SessionTable {
    fn insert(&mut self, id: i32, session: CachedSession) {
        self.by_last_use.insert((session.last_used, id));
        if session.last_used > session.created + EVICTION_AGE {
            self.evictable_by_size.insert((session.bytes, id));
        }
        self.bytes += session.bytes;
        self.partitions += session.partitions;
        self.sessions.insert(id, session);
    }

    fn take(&mut self, id: i32) -> Option<CachedSession> {
        let session = self.sessions.remove(&id)?;
        self.by_last_use.remove(&(session.last_used, id));
        self.evictable_by_size.remove(&(session.bytes, id));
        self.bytes -= session.bytes;
        self.partitions -= session.partitions;
        Some(session)
    }

    fn close(&mut self, id: i32, removed: &mut RemovedSessions) {
        removed.extend(self.take(id).inspect(|session| session.changes.close()));
    }

    fn evict(&mut self, id: i32, removed: &mut RemovedSessions) {
        self.close(id, removed);
        metrics::counter!(metric_names::FETCH_SESSION_EVICTIONS).increment(1);
    }

    fn evict_unused(&mut self, now: Instant, removed: &mut RemovedSessions) {
        while let Some(&(last_used, id)) = self.by_last_use.first()
            && now > last_used + EVICTION_AGE
        {
            self.evict(id, removed);
        }
    }

    /// Makes room for one more session of `bytes`, and returns whether it fits. Sessions in use are evicted only if
    /// that is enough, and only if they are smaller together than the new one.
    fn make_room(&mut self, bytes: usize, now: Instant, removed: &mut RemovedSessions) -> bool {
        self.evict_unused(now, removed);
        let (mut victims, mut freed) = (Vec::new(), 0);
        let mut candidates = self.evictable_by_size.iter();
        while self.sessions.len() - victims.len() >= self.max_sessions
            || self.bytes - freed + bytes > self.max_bytes
        {
            match candidates.next() {
                Some(&(size, id)) if freed + size < bytes => {
                    freed += size;
                    victims.push(id);
                }
                _ => return false,
            }
        }
        for id in victims {
            self.evict(id, removed);
        }
        true
    }

    /// The session to which `changes` belongs, unless it was removed. Its id may have been reused since.
    fn get_same(&mut self, id: i32, changes: &Arc<PartitionChangeQueue>) -> Option<&mut CachedSession> {
        let session = self.sessions.get_mut(&id)?;
        Arc::ptr_eq(&session.changes, changes).then_some(session)
    }

    /// Another principal's session looks like one that does not exist.
    fn get_owned(&mut self, id: i32, caller: &CallerIdentity) -> Option<&mut CachedSession> {
        self.sessions
            .get_mut(&id)
            .filter(|session| session.owner == *caller)
    }
}

pub(super) fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

impl FetchSessionCache {
    /// Creates a cache of at most `max_sessions` sessions, which use at most `max_bytes` together.
    pub fn new(max_sessions: usize, max_bytes: usize) -> Self {
        Self(Arc::new(Mutex::new(SessionTable {
            max_sessions,
            max_bytes,
            ..SessionTable::default()
        })))
    }

    /// Opens, continues or closes a session as the request asks. An error is the response's top-level error code.
    pub(crate) fn begin(
        &self,
        request: FetchSessionRequest<'_>,
        caller: &CallerIdentity,
        now: Instant,
    ) -> Result<FetchSessionUse, ErrorCode> {
        let mut removed = RemovedSessions::new();
        let mut lease = if matches!(request.epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            if request.id != 0 {
                let mut table = self.0.lock();
                if table.get_owned(request.id, caller).is_some() {
                    table.close(request.id, &mut removed);
                }
            }
            let wants_session = request.epoch == INITIAL_EPOCH;
            let lease = wants_session.then(|| self.open(request, caller, now, &mut removed));
            let Some(lease) = lease.flatten() else {
                return Ok(FetchSessionUse::Sessionless);
            };
            lease
        } else {
            self.resume(request, caller)?
        };
        let is_new = lease.is_new;
        lease.update(request.topics, if is_new { &[] } else { request.forgotten });

        let mut table = self.0.lock();
        let is_cached = table.get_same(lease.id, &lease.changes).is_some();
        let Some(mut cached) = is_cached.then(|| table.take(lease.id)).flatten() else {
            drop(table);
            return if is_new {
                Ok(FetchSessionUse::Sessionless)
            } else {
                Err(ErrorCode::FetchSessionIdNotFound)
            };
        };
        let outcome = if !is_new && lease.partition_count() == 0 {
            Some(Ok(FetchSessionUse::Closed))
        } else if lease.bytes() > cached.bytes && !table.make_room(lease.bytes(), now, &mut removed) {
            metrics::counter!(metric_names::FETCH_SESSION_EVICTIONS).increment(1);
            Some(Err(ErrorCode::FetchSessionIdNotFound))
        } else {
            (cached.bytes, cached.partitions) = (lease.bytes(), lease.partition_count());
            cached.last_used = now;
            table.insert(lease.id, cached);
            None
        };
        // Dropping the lease takes this lock.
        drop(table);
        outcome.unwrap_or(Ok(FetchSessionUse::Session(lease)))
    }

    /// Creates an empty session with room for the request's partitions, if the limits allow it.
    fn open(
        &self,
        request: FetchSessionRequest<'_>,
        caller: &CallerIdentity,
        now: Instant,
        removed: &mut RemovedSessions,
    ) -> Option<FetchSessionLease> {
        let bytes = FetchSession::bytes_for(request.topics);
        let mut table = self.0.lock();
        if !table.make_room(bytes, now, removed) {
            metrics::counter!(metric_names::FETCH_SESSIONS_DECLINED).increment(1);
            return None;
        }
        let mut ids = std::iter::repeat_with(|| rand::random_range(1..=i32::MAX));
        let id = ids.find(|id| !table.sessions.contains_key(id))?;
        let session = Box::<FetchSession>::default();
        let cached = CachedSession {
            owner: caller.clone(),
            uses_topic_ids: request.uses_topic_ids,
            epoch: next_epoch(INITIAL_EPOCH),
            created: now,
            last_used: now,
            bytes,
            partitions: 0,
            changes: Arc::clone(&session.changes),
            state: None,
        };
        table.insert(id, cached);
        Some(self.lease(id, true, session))
    }

    fn resume(
        &self,
        request: FetchSessionRequest<'_>,
        caller: &CallerIdentity,
    ) -> Result<FetchSessionLease, ErrorCode> {
        let mut table = self.0.lock();
        let cached = table.get_owned(request.id, caller);
        let cached = cached.ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if cached.epoch != request.epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if cached.uses_topic_ids != request.uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        // An epoch becomes valid only when the previous request has its response.
        let session = cached.state.take().ok_or(ErrorCode::InvalidFetchSessionEpoch)?;
        cached.epoch = next_epoch(cached.epoch);
        Ok(self.lease(request.id, false, session))
    }

    fn lease(&self, id: i32, is_new: bool, session: Box<FetchSession>) -> FetchSessionLease {
        FetchSessionLease {
            cache: self.clone(),
            id,
            is_new,
            session: Some(session),
        }
    }

    /// Evicts or unsubscribes unused sessions. Returns the number of remaining sessions, their partitions and their
    /// bytes.
    pub(super) fn sweep(&self, now: Instant) -> [usize; 3] {
        let mut removed = RemovedSessions::new();
        let mut table = self.0.lock();
        table.evict_unused(now, &mut removed);
        let totals = [table.sessions.len(), table.partitions, table.bytes];
        let is_idle = |session: &CachedSession| now > session.last_used + UNSUBSCRIBE_AGE;
        let idle = table.sessions.iter().filter(|(_, session)| is_idle(session));
        let idle: Vec<i32> = idle.map(|(&id, _)| id).collect();
        drop(table);
        for id in idle {
            let mut table = self.0.lock();
            let session = table.sessions.get_mut(&id).filter(|session| is_idle(session));
            let subscriptions = session.and_then(|session| Some(session.state.as_mut()?.unsubscribe()));
            drop(table);
            drop(subscriptions);
        }
        totals
    }

    /// Evicts unused sessions and exports the cache's metrics until `stop`.
    pub async fn maintain(self, stop: CancellationToken) {
        metrics::counter!(metric_names::FETCH_SESSION_EVICTIONS).increment(0);
        metrics::counter!(metric_names::FETCH_SESSIONS_DECLINED).increment(0);
        let mut ticks = interval(MAINTENANCE_INTERVAL);
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            let [sessions, partitions, bytes] = self.sweep(Instant::now());
            metrics::gauge!(metric_names::FETCH_SESSIONS).set(sessions as f64);
            metrics::gauge!(metric_names::FETCH_SESSION_PARTITIONS).set(partitions as f64);
            metrics::gauge!(metric_names::FETCH_SESSION_MEMORY).set(bytes as f64);
        }
    }
}

/// One request's exclusive use of a session. Dropping it returns the session to the cache.
#[derive(Debug)]
pub struct FetchSessionLease {
    cache: FetchSessionCache,
    id: i32,
    is_new: bool,
    /// `None` only during the drop.
    session: Option<Box<FetchSession>>,
}

impl FetchSessionLease {
    /// The receipt that accompanies this request's response.
    pub fn receipt(&self) -> FetchSessionReceipt {
        FetchSessionReceipt {
            cache: self.cache.clone(),
            id: self.id,
            is_new: self.is_new,
            changes: Arc::clone(&self.changes),
        }
    }
}

impl Deref for FetchSessionLease {
    type Target = FetchSession;

    fn deref(&self) -> &FetchSession {
        self.session.as_ref().expect("a lease holds its session")
    }
}

impl DerefMut for FetchSessionLease {
    fn deref_mut(&mut self) -> &mut FetchSession {
        self.session.as_mut().expect("a lease holds its session")
    }
}

impl Drop for FetchSessionLease {
    fn drop(&mut self) {
        let Some(session) = self.session.take() else {
            return;
        };
        let mut table = self.cache.0.lock();
        if let Some(cached) = table.get_same(self.id, &session.changes) {
            cached.state = Some(session);
        }
    }
}

/// Identifies the session of a response that has not been sent yet.
#[derive(Clone, Debug)]
pub struct FetchSessionReceipt {
    cache: FetchSessionCache,
    id: i32,
    is_new: bool,
    changes: Arc<PartitionChangeQueue>,
}

impl FetchSessionReceipt {
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Records that the client gets an empty response instead, so that the next one repeats this one's contents. A new
    /// session is closed, because its first response must list every partition. Returns the receipt for the empty
    /// response, if that continues the session.
    pub fn withhold(self) -> Option<Self> {
        let mut removed = RemovedSessions::new();
        let mut table = self.cache.0.lock();
        if let Some(cached) = table.get_same(self.id, &self.changes) {
            if self.is_new {
                table.close(self.id, &mut removed);
            } else if let Some(session) = &mut cached.state {
                session.last_outcomes.clear();
            }
        }
        drop(table);
        (!self.is_new).then_some(self)
    }
}
