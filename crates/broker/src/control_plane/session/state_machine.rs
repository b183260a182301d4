//! The protocol of one controller session, as a pure state machine without I/O or a clock.

use std::sync::Arc;

use metadata::{ApplyError, ClusterImage, MetadataLogPosition, SnapshotError, SnapshotReader};
use protocol::grpc::v1::controller_message::Message;
use protocol::grpc::v1::{
    BrokerState, CommittedEntries, ControllerAddress, ControllerMessage, QuorumVoter, QuorumVoters,
    Registered, SnapshotChunk,
};
use protocol::{BrokerEpoch, BrokerId, ClusterId, ErrorCode, LeaderEpoch, Offset};

use super::{MetadataLogMismatchError, MetadataStore, QuorumSupersededByRecoveryError};

const DIVERGED_LOG_MESSAGE: &str = "the quorum's metadata log is shorter than this broker's, or has diverged";

/// Why this broker cannot join the cluster. Retrying does not help; an operator must intervene.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegistrationRejected {
    /// The controller rejects the broker.
    #[error("the controller rejected this broker: {0}")]
    ByController(String),
    /// The quorum belongs to another cluster.
    #[error("the quorum belongs to cluster {quorum}; this broker's directories belong to cluster {own}")]
    OtherCluster {
        /// The quorum's cluster id.
        quorum: ClusterId,
        /// The broker's cluster id.
        own: ClusterId,
    },
    /// The quorum lacks metadata that this broker has applied.
    #[error(transparent)]
    ForeignMetadata(#[from] MetadataLogMismatchError),
    /// This controller quorum is an old one: the broker has agreed to follow the quorum that `ottla quorum recover`
    /// rebuilt to replace it.
    #[error(transparent)]
    Replaced(#[from] QuorumSupersededByRecoveryError),
    /// This version of Ottla cannot apply an entry of the metadata log.
    #[error("failed to apply the metadata log: {0}")]
    Entry(#[from] ApplyError),
    /// This version of Ottla cannot read the controller's metadata snapshot.
    #[error("the metadata snapshot cannot be read: {0}")]
    Snapshot(#[from] SnapshotError),
}

/// Why the broker's session with the controller ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SessionEndReason {
    /// The controller is not active. It may name the active controller.
    NotActive(Option<ControllerAddress>),
    /// The controller's epoch is lower than one that this broker has seen.
    OlderController {
        found: LeaderEpoch,
        highest: LeaderEpoch,
    },
    /// The controller fenced this broker during the session, so the broker registers again.
    Fenced,
    /// Another process with this node id has a session. It may be this broker's previous process, not yet known to be
    /// dead.
    DuplicateNodeId(String),
    /// The controller confirmed that its log has the last metadata entry that this broker applied before its restart.
    /// The next session requests the full metadata.
    MetadataConfirmed,
    /// The stream failed or timed out, or the controller asked for a retry.
    Broken(String),
    /// The broker is permanently rejected.
    Rejected(RegistrationRejected),
}

/// The action that the session client takes after a message from the controller.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum SessionAction {
    /// No action; the message only showed that the controller is alive.
    Nothing,
    /// The controller has accepted the broker's registration.
    Registered {
        epoch: BrokerEpoch,
        cluster_id: Option<ClusterId>,
    },
    /// The controller confirmed that its log has the metadata that this broker applied before its restart. The next
    /// session requests the full metadata.
    MetadataConfirmed,
    /// The metadata image has advanced and contains the broker registration that this session made.
    Image,
    /// A heartbeat response arrived with the broker's state according to the controller, such as whether it is fenced.
    State(BrokerState),
    /// The controller reported the quorum's current voters.
    Voters(Vec<QuorumVoter>),
}

/// The broker's local copy of the metadata and its position in the metadata log, kept across sessions with the
/// controller.
#[derive(Debug, Default)]
pub(super) struct LocalMetadataState {
    broker: BrokerId,
    /// The metadata image that results from all committed metadata log entries received so far.
    pub(super) image: ClusterImage,
    /// The highest controller epoch that the broker has accepted.
    pub(super) highest_epoch: LeaderEpoch,
    /// The persisted metadata that this broker has applied, before or since its last restart.
    pub(super) store: Arc<MetadataStore>,
    /// Whether the metadata received from the controller is known to continue the metadata that this broker stored on
    /// disk. No image is published or applied until then.
    is_trusted: bool,
    /// Whether the controller has confirmed that its log has the last metadata entry that this broker stored, or can no
    /// longer check that entry.
    is_confirmed: bool,
}

impl LocalMetadataState {
    pub(super) fn new(broker: BrokerId, store: Arc<MetadataStore>) -> Self {
        Self {
            broker,
            store,
            ..Self::default()
        }
    }

    /// The position of the last metadata log entry that this broker has. It is sent at registration, so that the
    /// controller can check that its own log contains it. If the process has no metadata image yet, this is the last
    /// entry applied before the restart. The controller then only confirms that entry ([`SessionAction::MetadataConfirmed`]),
    /// and the next session requests the image.
    pub(super) fn last_entry(&self) -> Option<MetadataLogPosition> {
        MetadataLogPosition::of(&self.image).or_else(|| self.position_to_confirm())
    }

    fn position_to_confirm(&self) -> Option<MetadataLogPosition> {
        let is_open = self.image.offset.is_none() && !self.is_confirmed;
        self.store.position().filter(|_| is_open)
    }

    /// Returns the metadata image to apply new entries to. During the initial catch-up the image is changed in place,
    /// because it is unpublished and the next session requests everything again if an entry fails. A published image
    /// must stay intact after such a failure.
    fn image_to_change(&mut self) -> ClusterImage {
        if self.is_trusted {
            self.image.clone()
        } else {
            std::mem::take(&mut self.image)
        }
    }

    /// Whether the controller quorum's metadata log is known to contain the metadata that this broker applied earlier.
    pub(super) fn is_trusted(&self) -> bool {
        self.is_trusted || self.store.position().is_none()
    }
}

/// The state machine of one session with the controller, starting at the broker's registration message.
#[derive(Debug)]
pub(super) struct ControllerSessionStateMachine<'a> {
    memory: &'a mut LocalMetadataState,
    registered: Option<(BrokerEpoch, Offset)>,
    snapshot: Option<SnapshotReader>,
    was_unfenced: bool,
}

impl<'a> ControllerSessionStateMachine<'a> {
    pub(super) fn new(memory: &'a mut LocalMetadataState) -> Self {
        Self {
            memory,
            registered: None,
            snapshot: None,
            was_unfenced: false,
        }
    }

    /// The broker epoch, once registered.
    pub(super) fn epoch(&self) -> Option<BrokerEpoch> {
        self.registered.map(|(epoch, _)| epoch)
    }

    /// Whether the controller quorum's metadata log is known to contain the metadata that this broker applied earlier.
    pub(super) fn is_trusted(&self) -> bool {
        self.memory.is_trusted()
    }

    /// The received metadata image, once it contains this session's registration. Until then the image describes an
    /// earlier registration of this broker.
    pub(super) fn ready_image(&self) -> Option<(BrokerEpoch, &ClusterImage)> {
        let (epoch, catch_up_to) = self.registered?;
        let image = &self.memory.image;
        (image.offset >= Some(catch_up_to)).then_some((epoch, image))
    }

    /// Handles the next message from the controller.
    pub(super) fn on_message(
        &mut self,
        message: ControllerMessage,
    ) -> Result<SessionAction, SessionEndReason> {
        let found = LeaderEpoch(message.controller_epoch);
        let highest = self.memory.highest_epoch;
        let not_active = matches!(message.message, Some(Message::NotActive(_)));
        // A "not active" response is valid in any epoch. Every other message must come from the latest controller.
        if found < highest && !not_active {
            return Err(SessionEndReason::OlderController { found, highest });
        }
        match message.message {
            None => Ok(SessionAction::Nothing),
            Some(Message::NotActive(hint)) => Err(SessionEndReason::NotActive(hint.active_controller)),
            Some(Message::Refused(error)) => {
                let code = i16::try_from(error.code).ok().and_then(ErrorCode::from_code);
                Err(match code {
                    Some(ErrorCode::DuplicateBrokerRegistration) => {
                        SessionEndReason::DuplicateNodeId(error.message)
                    }
                    Some(code) if code.is_retriable() => SessionEndReason::Broken(error.message),
                    Some(ErrorCode::UnknownServerError) => {
                        SessionEndReason::Rejected(self.foreign(error.message))
                    }
                    _ => SessionEndReason::Rejected(RegistrationRejected::ByController(error.message)),
                })
            }
            Some(message) => {
                self.memory.highest_epoch = found;
                match message {
                    Message::Registered(registered) => self.on_registered(registered),
                    Message::Snapshot(chunk) => self.on_snapshot(chunk),
                    Message::Entries(entries) => self.on_entries(entries),
                    Message::State(state) => self.on_state(state),
                    Message::Voters(QuorumVoters { voters }) => Ok(SessionAction::Voters(voters)),
                    Message::NotActive(_) | Message::Refused(_) => Ok(SessionAction::Nothing),
                }
            }
        }
    }

    /// Builds the error for a controller whose log lacks the last metadata entry that this broker reported.
    fn foreign(&self, reason: String) -> RegistrationRejected {
        match self.memory.last_entry() {
            Some(known) => {
                tracing::debug!(
                    reason,
                    "the controller's metadata log does not contain the last entry that this broker has applied"
                );
                self.memory
                    .store
                    .foreign(DIVERGED_LOG_MESSAGE.to_owned(), known)
                    .into()
            }
            None => RegistrationRejected::ByController(reason),
        }
    }

    fn on_registered(&mut self, registered: Registered) -> Result<SessionAction, SessionEndReason> {
        if self.memory.position_to_confirm().is_some() {
            self.memory.is_confirmed = true;
            return Ok(SessionAction::MetadataConfirmed);
        }
        let epoch = BrokerEpoch(registered.broker_epoch);
        self.registered = Some((epoch, Offset(registered.catch_up_to)));
        let cluster_id = match registered.controller {
            Some(hello) if !hello.cluster_id.is_empty() => {
                Some(ClusterId::new(hello.cluster_id).map_err(|error| {
                    SessionEndReason::Broken(format!(
                        "invalid cluster id in the controller's handshake: {error}"
                    ))
                })?)
            }
            _ => None,
        };
        // An image from an earlier session may already be ready, so validate it now.
        self.image_step()?;
        Ok(SessionAction::Registered { epoch, cluster_id })
    }

    fn on_snapshot(&mut self, chunk: SnapshotChunk) -> Result<SessionAction, SessionEndReason> {
        if let Some(header) = &chunk.header {
            let reader =
                SnapshotReader::new(header).map_err(|error| SessionEndReason::Rejected(error.into()))?;
            self.snapshot = Some(reader);
        }
        let Some(reader) = &mut self.snapshot else {
            return Err(SessionEndReason::Broken(String::from(
                "received a metadata snapshot without a header",
            )));
        };
        if let Some(entry) = &chunk.entry {
            reader
                .entry(entry)
                .map_err(|error| SessionEndReason::Rejected(error.into()))?;
        }
        if !chunk.last {
            return Ok(SessionAction::Nothing);
        }
        let image = self.snapshot.take().map_or_default(SnapshotReader::finish);
        if image.offset < self.memory.image.offset {
            return Err(SessionEndReason::Broken(format!(
                "received a metadata snapshot at {:?}, which is older than this broker's image at {:?}",
                image.offset, self.memory.image.offset
            )));
        }
        if let Some(known) = MetadataLogPosition::of(&self.memory.image)
            && !image.continues(&self.memory.image)
        {
            return Err(self.rejection(MetadataLogMismatchError::describe(&image), known));
        }
        self.memory.image = image;
        self.image_step()
    }

    fn rejection(&self, found: String, known: MetadataLogPosition) -> SessionEndReason {
        SessionEndReason::Rejected(self.memory.store.foreign(found, known).into())
    }

    fn on_entries(&mut self, entries: CommittedEntries) -> Result<SessionAction, SessionEndReason> {
        for committed in entries.entries {
            let offset = Offset(committed.offset);
            let expected = self.memory.image.offset.map_or(Offset::ZERO, Offset::next);
            if offset < expected {
                continue;
            }
            if offset > expected {
                return Err(SessionEndReason::Broken(format!(
                    "received metadata entry {offset}, but expected {expected}"
                )));
            }
            let entry = committed
                .decoded()
                .map_err(|error| SessionEndReason::Broken(format!("metadata entry {offset}: {error}")))?;
            if let Some(entry) = &entry {
                self.memory.store.recent_entries.push(offset, entry);
            }
            let older = self.memory.image_to_change();
            let folded = older.into_folded(offset, LeaderEpoch(committed.epoch), entry.as_ref());
            self.memory.image = folded
                .map_err(|error| SessionEndReason::Rejected(error.into()))?
                .image;
            if self.memory.is_trusted {
                self.memory.store.push_entry(committed);
            }
        }
        self.image_step()
    }

    fn on_state(&mut self, state: BrokerState) -> Result<SessionAction, SessionEndReason> {
        if state.fenced && self.was_unfenced && !state.may_shut_down {
            return Err(SessionEndReason::Fenced);
        }
        self.was_unfenced |= !state.fenced;
        Ok(SessionAction::State(state))
    }

    /// Decides what to do after the received metadata image has advanced. Once the image contains this session's
    /// registration, it is checked against the metadata stored in the log directories and can then be applied.
    fn image_step(&mut self) -> Result<SessionAction, SessionEndReason> {
        let Some((epoch, image)) = self.ready_image() else {
            return Ok(SessionAction::Nothing);
        };
        let current = self.memory.store.check_not_replaced(image);
        current.map_err(|replaced| SessionEndReason::Rejected(replaced.into()))?;
        // The entry that registered this broker had no effect on its image: they belong to different histories.
        let me = image.brokers.get(&self.memory.broker);
        if me.is_some_and(|me| me.epoch < epoch)
            && let Some(known) = self.memory.store.position()
        {
            return Err(self.rejection(DIVERGED_LOG_MESSAGE.to_owned(), known));
        }
        if !self.memory.is_trusted {
            let checked = self.memory.store.check(image);
            checked.map_err(|foreign| SessionEndReason::Rejected(foreign.into()))?;
            self.memory.is_trusted = true;
        }
        Ok(SessionAction::Image)
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protocol::grpc::v1::{CommittedEntry, KafkaError, MetadataEntry, NotActive};

    use super::super::last_metadata::LastAppliedMetadataOffsetFile;
    use super::*;

    fn message(epoch: i32, message: Message) -> ControllerMessage {
        ControllerMessage {
            controller_epoch: epoch,
            message: Some(message),
        }
    }

    fn registered(catch_up_to: i64) -> Message {
        Message::Registered(Registered {
            broker_epoch: 7,
            catch_up_to,
            controller: None,
        })
    }

    fn entries(offsets: impl IntoIterator<Item = i64>) -> Message {
        Message::Entries(CommittedEntries {
            entries: offsets
                .into_iter()
                .map(|offset| CommittedEntry {
                    offset,
                    epoch: 1,
                    entry: None,
                })
                .collect(),
        })
    }

    fn state(fenced: bool) -> Message {
        Message::State(BrokerState {
            fenced,
            ..BrokerState::default()
        })
    }

    #[test]
    fn an_image_is_ready_once_it_contains_the_registration() {
        let mut memory = LocalMetadataState::default();
        let mut session = ControllerSessionStateMachine::new(&mut memory);
        assert_eq!(
            session.on_message(message(1, registered(2))),
            Ok(SessionAction::Registered {
                epoch: BrokerEpoch(7),
                cluster_id: None
            })
        );
        assert_eq!(
            session.on_message(message(1, entries(0..2))),
            Ok(SessionAction::Nothing)
        );
        assert_eq!(
            session.on_message(message(1, entries([1, 2]))),
            Ok(SessionAction::Image)
        );
        let (epoch, image) = session.ready_image().unwrap();
        assert_eq!((epoch, image.offset), (BrokerEpoch(7), Some(Offset(2))));
    }

    /// The state of a broker that had applied the entry at `offset` before its restart.
    fn remembering(offset: i64) -> (tempfile::TempDir, LocalMetadataState) {
        let dir = tempfile::tempdir().expect("temp dir");
        let position = MetadataLogPosition {
            lineage: None,
            epoch: LeaderEpoch(1),
            offset: Offset(offset),
        };
        LastAppliedMetadataOffsetFile::open(dir.path())
            .write(position)
            .unwrap();
        let store = MetadataStore::open(
            BrokerId(1),
            &[(dir.path().to_owned(), protocol::DirectoryId::ZERO)],
        );
        (dir, LocalMetadataState::new(BrokerId(1), Arc::new(store)))
    }

    #[test]
    fn a_quorum_must_confirm_the_last_applied_entry() {
        let (_dir, mut memory) = remembering(3);
        assert_eq!(memory.last_entry().map(|last| last.offset), Some(Offset(3)));
        let vouched = ControllerSessionStateMachine::new(&mut memory).on_message(message(1, registered(4)));
        assert_eq!(vouched, Ok(SessionAction::MetadataConfirmed));
        assert_eq!(memory.last_entry(), None, "now everything is asked for");
        assert!(!memory.is_trusted());
        let mut session = ControllerSessionStateMachine::new(&mut memory);
        assert!(session.on_message(message(1, registered(4))).is_ok());
        assert_eq!(
            session.on_message(message(1, entries(0..5))),
            Ok(SessionAction::Image)
        );
        assert!(session.is_trusted());
    }

    #[test]
    fn a_quorum_that_lacks_the_last_entry_is_rejected_before_anything_is_applied() {
        let rejection = Message::Refused(KafkaError {
            code: i32::from(ErrorCode::UnknownServerError.code()),
            message: String::from("the quorum has committed 2"),
        });
        let (_dir, mut memory) = remembering(7);
        let rejected = ControllerSessionStateMachine::new(&mut memory).on_message(message(1, rejection));
        let is_foreign = |end: &Result<SessionAction, SessionEndReason>| {
            let Err(SessionEndReason::Rejected(rejected)) = end else {
                return false;
            };
            rejected.to_string().contains("last-metadata")
        };
        assert!(is_foreign(&rejected), "{rejected:?}");

        // A quorum whose log starts after that entry cannot check it, so the broker must reject the image itself.
        assert!(
            ControllerSessionStateMachine::new(&mut memory)
                .on_message(message(1, registered(4)))
                .is_ok()
        );
        let mut session = ControllerSessionStateMachine::new(&mut memory);
        assert!(session.on_message(message(1, registered(4))).is_ok());
        let image = session.on_message(message(1, entries(0..5)));
        assert!(is_foreign(&image), "{image:?}");
    }

    #[test]
    fn a_gap_in_the_log_ends_the_session() {
        let mut memory = LocalMetadataState::default();
        let mut session = ControllerSessionStateMachine::new(&mut memory);
        let end = session.on_message(message(1, entries([1])));
        assert!(matches!(end, Err(SessionEndReason::Broken(_))), "{end:?}");
        assert_eq!(memory.image.offset, None);
    }

    #[test]
    fn a_published_image_survives_an_entry_that_fails_to_apply() {
        let of_a_newer_version = MetadataEntry {
            format_version: u32::MAX,
            ..MetadataEntry::default()
        };
        for (catch_up_to, kept) in [(1, Some(Offset(1))), (5, None)] {
            let mut memory = LocalMetadataState::default();
            let mut session = ControllerSessionStateMachine::new(&mut memory);
            assert!(session.on_message(message(1, registered(catch_up_to))).is_ok());
            assert!(session.on_message(message(1, entries(0..2))).is_ok());
            let entries = vec![CommittedEntry {
                offset: 2,
                epoch: 1,
                entry: Some(of_a_newer_version.encode_to_vec().into()),
            }];
            let end = session.on_message(message(1, Message::Entries(CommittedEntries { entries })));
            assert!(matches!(end, Err(SessionEndReason::Rejected(_))), "{end:?}");
            assert_eq!(memory.image.offset, kept);
        }
    }

    #[test]
    fn a_controller_with_an_older_epoch_is_rejected() {
        let mut memory = LocalMetadataState::default();
        let mut session = ControllerSessionStateMachine::new(&mut memory);
        assert!(session.on_message(message(5, registered(0))).is_ok());
        let mut later = ControllerSessionStateMachine::new(&mut memory);
        assert_eq!(
            later.on_message(message(4, registered(0))),
            Err(SessionEndReason::OlderController {
                found: LeaderEpoch(4),
                highest: LeaderEpoch(5)
            })
        );
        let hint = NotActive {
            active_controller: None,
        };
        assert_eq!(
            later.on_message(message(4, Message::NotActive(hint))),
            Err(SessionEndReason::NotActive(None))
        );
    }

    #[test]
    fn fencing_ends_the_session_only_after_unfencing() {
        let mut memory = LocalMetadataState::default();
        let mut session = ControllerSessionStateMachine::new(&mut memory);
        assert!(session.on_message(message(1, registered(0))).is_ok());
        assert!(session.on_message(message(1, state(true))).is_ok());
        assert!(session.on_message(message(1, state(false))).is_ok());
        assert_eq!(
            session.on_message(message(1, state(true))),
            Err(SessionEndReason::Fenced)
        );
    }

    #[test]
    fn a_rejection_is_permanent_unless_its_code_is_retriable() {
        let rejected = |code: ErrorCode| {
            let error = KafkaError {
                code: i32::from(code.code()),
                message: String::from("no"),
            };
            ControllerSessionStateMachine::new(&mut LocalMetadataState::default())
                .on_message(message(1, Message::Refused(error)))
        };
        assert_eq!(
            rejected(ErrorCode::InconsistentClusterId),
            Err(SessionEndReason::Rejected(RegistrationRejected::ByController(
                String::from("no")
            )))
        );
        assert_eq!(
            rejected(ErrorCode::RequestTimedOut),
            Err(SessionEndReason::Broken(String::from("no")))
        );
    }
}
