//! Tracks broker liveness on the active controller, from session events and timeouts.
//!
//! A tracker lasts for one controller epoch. It decides which brokers to probe, fence and unfence. It holds no
//! connection and changes no image.
//!
//! ```text
//!               connected                  silent for the session timeout: Fence
//!      Away ─────────────────► Connected ───────────────────────────────────────► gone
//!     │    ▲                       │
//!     │    └───────────────────────┘ disconnected: Probe at once
//!     ├── the process is dead (refused, or another incarnation): Fence ─────────► gone
//!     └── silent: probed again and again; session timeout: Fence ───────────────► gone
//! ```
//!
//! A new controller starts with every unfenced broker `Disconnected`. Each has a short grace period to connect, and is then
//! probed (`docs/internals/design.md` explains why).

use std::collections::BTreeMap;

use metadata::ClusterImage;
use protocol::{BrokerEpoch, BrokerId, IncarnationId, Offset};

/// A monotonic timestamp, in milliseconds since an arbitrary start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonotonicTime(pub u64);

impl MonotonicTime {
    /// Returns this time plus the given number of milliseconds.
    #[must_use]
    pub const fn plus(self, millis: u64) -> Self {
        Self(self.0.saturating_add(millis))
    }
}

/// The id of one broker's session stream. Ids are not reused, even across controller epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub u64);

/// An action that the broker session tracker asks the controller to take: probe, fence or unfence a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionAction {
    /// Connect to the broker's inter-broker listener to check whether its process is still running, and pass the result
    /// to [`SessionTracker::probe_result`].
    Probe {
        /// The broker to probe.
        broker: BrokerId,
        /// The `host:port` of the broker's inter-broker listener.
        address: String,
        /// The incarnation id of the registered broker process, which the probe expects to find.
        incarnation: IncarnationId,
        /// The id of the broker session that was disconnected, or that the broker has not opened yet.
        session: SessionId,
    },
    /// Fence the broker and end its session, if it has one. A live broker then opens a new session.
    Fence(BrokerId),
    /// Unfence the broker: it has caught up.
    Unfence(BrokerId, BrokerEpoch),
}

/// The result of a liveness probe: a connection to a broker's inter-broker listener that checks whether its process is
/// still running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// The connection was refused: no process listens.
    Refused,
    /// A different process from the registered one responded at the broker's address.
    OtherIncarnation,
    /// The expected broker process responded to the probe, so it is running and will open a session.
    Alive,
    /// The liveness probe timed out without a response.
    TimedOut,
}

/// The error for a heartbeat on a session that has ended. Its stream must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the broker's session has ended")]
pub struct SessionEnded;

/// The delay before a broker's liveness probe is repeated after an inconclusive result, in milliseconds.
const PROBE_INTERVAL_MS: u64 = 100;

/// How long a new controller waits before it probes brokers that have not connected, in milliseconds. A live broker
/// connects well within this time, so a controller failover alone causes no probes. The partitions of a dead broker
/// stay unavailable for this long.
pub(super) const GRACE_MS: u64 = 500;

/// The maximum number of concurrent probes. Further probes wait, longest overdue first. A probe without a response
/// takes half a second, so about 200 unresponsive brokers can be probed within a session timeout.
pub(super) const PROBES_AT_ONCE: usize = 32;

/// Tracks the brokers' sessions and heartbeat deadlines during one controller epoch.
#[derive(Clone, Debug)]
pub struct SessionTracker {
    session_timeout_ms: u64,
    next_session: u64,
    brokers: BTreeMap<BrokerId, TrackedBroker>,
}

#[derive(Clone, Debug)]
struct TrackedBroker {
    /// When the broker is fenced unless a heartbeat arrives.
    deadline: MonotonicTime,
    /// The id of the broker's session. On a newly active controller, it is a placeholder until the broker connects.
    session: SessionId,
    epoch: BrokerEpoch,
    incarnation: IncarnationId,
    /// The `host:port` of the broker's inter-broker listener.
    address: String,
    state: SessionConnectionState,
}

#[derive(Clone, Copy, Debug)]
enum SessionConnectionState {
    Connected {
        catch_up_to: Offset,
        applied: Option<Offset>,
    },
    /// The broker's session stream ended without a clean shutdown, or the broker has not opened a session with this
    /// controller yet.
    Disconnected { probe: BrokerLivenessProbeState },
}

#[derive(Clone, Copy, Debug)]
enum BrokerLivenessProbeState {
    Due(MonotonicTime),
    InFlight,
}

impl SessionTracker {
    /// Creates the tracker for a controller that became active at `now`, from the metadata image at that time. Every
    /// unfenced broker has a full session timeout to open a session. A broker that has not done so after a short grace
    /// period is probed, so that a dead process is fenced early.
    pub fn new(session_timeout_ms: u64, image: &ClusterImage, now: MonotonicTime) -> Self {
        let mut tracker = Self {
            session_timeout_ms,
            // A process may become the active controller more than once, so session ids must differ between epochs.
            next_session: u64::from(image.epoch.get().unsigned_abs()) << 32,
            brokers: BTreeMap::new(),
        };
        for broker in image.live_brokers() {
            let expected = TrackedBroker {
                deadline: now.plus(session_timeout_ms),
                session: tracker.next_session(),
                epoch: broker.epoch,
                incarnation: broker.incarnation,
                address: broker.internal_address.clone(),
                state: SessionConnectionState::Disconnected {
                    probe: BrokerLivenessProbeState::Due(now.plus(GRACE_MS)),
                },
            };
            tracker.brokers.insert(broker.id, expected);
        }
        tracker
    }

    /// Records that a registered broker opened a session, which replaces its earlier session. The broker may be
    /// unfenced once it has applied the metadata log up to `catch_up_to`.
    pub fn connected(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        incarnation: IncarnationId,
        internal_address: String,
        catch_up_to: Offset,
        now: MonotonicTime,
    ) -> SessionId {
        let session = self.next_session();
        let entry = TrackedBroker {
            deadline: now.plus(self.session_timeout_ms),
            session,
            epoch,
            incarnation,
            address: internal_address,
            state: SessionConnectionState::Connected {
                catch_up_to,
                applied: None,
            },
        };
        self.brokers.insert(broker, entry);
        session
    }

    /// Handles a heartbeat. The broker has applied the metadata log up to `applied`, and `fenced` is its state in the
    /// metadata, including uncommitted changes.
    pub fn heartbeat(
        &mut self,
        broker: BrokerId,
        id: SessionId,
        applied: Offset,
        fenced: bool,
        now: MonotonicTime,
    ) -> Result<Vec<SessionAction>, SessionEnded> {
        let deadline = now.plus(self.session_timeout_ms);
        let entry = self.of_session(broker, id).ok_or(SessionEnded)?;
        let SessionConnectionState::Connected {
            catch_up_to,
            applied: before,
        } = &mut entry.state
        else {
            return Err(SessionEnded);
        };
        *before = (*before).max(Some(applied));
        let unfence = fenced && applied >= *catch_up_to;
        let action = unfence.then_some(SessionAction::Unfence(broker, entry.epoch));
        entry.deadline = deadline;
        Ok(action.into_iter().collect())
    }

    /// Handles the end of a session's stream. It does not affect a session that has already ended.
    pub fn disconnected(
        &mut self,
        broker: BrokerId,
        id: SessionId,
        now: MonotonicTime,
    ) -> Vec<SessionAction> {
        let Some(entry) = self.of_session(broker, id) else {
            return Vec::new();
        };
        if let SessionConnectionState::Connected { .. } = entry.state {
            // The deadline stays: it counts from the last heartbeat.
            entry.state = SessionConnectionState::Disconnected {
                probe: BrokerLivenessProbeState::Due(now),
            };
        }
        self.probe_due(now)
    }

    /// Handles a probe result. It is ignored if the session has ended, because the broker has since opened another or
    /// is already fenced.
    pub fn probe_result(
        &mut self,
        broker: BrokerId,
        id: SessionId,
        result: ProbeResult,
        now: MonotonicTime,
    ) -> Option<SessionAction> {
        let entry = self.of_session(broker, id)?;
        let SessionConnectionState::Disconnected { probe } = &mut entry.state else {
            return None;
        };
        match result {
            ProbeResult::Refused | ProbeResult::OtherIncarnation => {
                self.brokers.remove(&broker);
                Some(SessionAction::Fence(broker))
            }
            ProbeResult::Alive | ProbeResult::TimedOut => {
                *probe = BrokerLivenessProbeState::Due(now.plus(PROBE_INTERVAL_MS));
                None
            }
        }
    }

    /// Fences brokers whose sessions have timed out, and starts the probes that are due.
    pub fn tick(&mut self, now: MonotonicTime) -> Vec<SessionAction> {
        let mut actions = Vec::new();
        self.brokers.retain(|&broker, entry| {
            let silent = entry.deadline <= now;
            if silent {
                actions.push(SessionAction::Fence(broker));
            }
            !silent
        });
        actions.extend(self.probe_due(now));
        actions
    }

    /// When [`Self::tick`] has something to do next.
    pub fn next_deadline(&self) -> Option<MonotonicTime> {
        // A probe that waits for a free slot becomes due when a running probe ends.
        let probes_wait = self.probes_in_flight() >= PROBES_AT_ONCE;
        let entries = self.brokers.values();
        entries
            .map(|entry| match entry.state {
                SessionConnectionState::Disconnected {
                    probe: BrokerLivenessProbeState::Due(at),
                } if !probes_wait => entry.deadline.min(at),
                SessionConnectionState::Disconnected { .. } | SessionConnectionState::Connected { .. } => {
                    entry.deadline
                }
            })
            .min()
    }

    /// Removes a broker that was unregistered or shut down cleanly.
    pub fn forget(&mut self, broker: BrokerId) {
        self.brokers.remove(&broker);
    }

    /// The process that must be probed before another one at `address` may take the broker's id, with its own address.
    ///
    /// A process holds its id until it is fenced, also while it reconnects. A restart at its address needs no probe once
    /// its stream has ended.
    pub fn holder(&self, broker: BrokerId, address: &str) -> Option<(IncarnationId, &str)> {
        let entry = self.brokers.get(&broker)?;
        let is_connected = matches!(entry.state, SessionConnectionState::Connected { .. });
        (is_connected || entry.address != address).then_some((entry.incarnation, &entry.address))
    }

    /// The metadata offset that the broker has applied in its live session.
    pub fn applied(&self, broker: BrokerId) -> Option<Offset> {
        match self.brokers.get(&broker)?.state {
            SessionConnectionState::Connected { applied, .. } => applied,
            SessionConnectionState::Disconnected { .. } => None,
        }
    }

    /// The time since a connected broker's last heartbeat, in milliseconds.
    pub fn silent_ms(&self, broker: BrokerId, now: MonotonicTime) -> Option<u64> {
        self.applied(broker)?;
        let deadline = self.brokers.get(&broker)?.deadline;
        Some(now.plus(self.session_timeout_ms).0.saturating_sub(deadline.0))
    }

    /// Whether every unfenced broker of the image has applied the metadata log up to `offset`.
    pub fn all_applied(&self, image: &ClusterImage, offset: Offset) -> bool {
        image
            .live_brokers()
            .all(|broker| self.applied(broker.id).is_some_and(|applied| applied >= offset))
    }

    fn next_session(&mut self) -> SessionId {
        let id = SessionId(self.next_session);
        self.next_session += 1;
        id
    }

    fn of_session(&mut self, broker: BrokerId, id: SessionId) -> Option<&mut TrackedBroker> {
        self.brokers.get_mut(&broker).filter(|entry| entry.session == id)
    }

    fn probes_in_flight(&self) -> usize {
        let states = self.brokers.values().map(|entry| entry.state);
        states
            .filter(|state| {
                matches!(
                    state,
                    SessionConnectionState::Disconnected {
                        probe: BrokerLivenessProbeState::InFlight
                    }
                )
            })
            .count()
    }

    /// Starts the liveness probes that are due for brokers without a connected session.
    fn probe_due(&mut self, now: MonotonicTime) -> Vec<SessionAction> {
        let free = PROBES_AT_ONCE.saturating_sub(self.probes_in_flight());
        let mut due: Vec<_> =
            self.brokers
                .iter_mut()
                .filter_map(|(&broker, entry)| match entry.state {
                    SessionConnectionState::Disconnected {
                        probe: BrokerLivenessProbeState::Due(at),
                    } if at <= now => Some((at, broker, entry)),
                    SessionConnectionState::Disconnected { .. }
                    | SessionConnectionState::Connected { .. } => None,
                })
                .collect();
        due.sort_by_key(|&(at, broker, _)| (at, broker));
        due.into_iter()
            .take(free)
            .map(|(_, broker, entry)| {
                entry.state = SessionConnectionState::Disconnected {
                    probe: BrokerLivenessProbeState::InFlight,
                };
                SessionAction::Probe {
                    broker,
                    address: entry.address.clone(),
                    incarnation: entry.incarnation,
                    session: entry.session,
                }
            })
            .collect()
    }
}

#[cfg(test)]
mod tests;
