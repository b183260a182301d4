//! Keeps Kafka clients from working while `ottla.clients.turned.away` says so, and leads them to the new primary.
//!
//! During a reversal their requests wait, so that they use up no retries. Afterwards, Metadata and FindCoordinator are answered
//! with the new primary's brokers, and no other request is carried out. Such a request soon closes its connection: if both
//! clusters have the same broker ids, most clients would keep the connection to the old broker with the leader's id.
//!
//! A tool that is pointed at this cluster must not change the other one. So only clients that were connected to some broker beforehand
//! are redirected, and none that only administers the cluster. A producer with `acks=0` is neither held nor redirected, because it
//! loses whatever it writes to an open connection.
//! Such clients get no response, not even to ApiVersions, and nobody does if the new primary cannot be asked. A client that can
//! reach none of the brokers it knows may then resolve its bootstrap servers again.

use std::time::Duration;

use broker::clients::caller::{CallerIdentity, ClientConnection};
use broker::context::BrokerContext;
use broker::metric_names;
use broker::mirroring::ClientName;
use broker::serving_node::ServingNode;
use metadata::configs::{TURNED_AWAY_KEY, TurnedAway};
use protocol::ApiKey;
use protocol::grpc::v1::ClientRole;
use server::listener::SniffedStream;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::dispatch::ValidatedRequestFrame;
use super::refusals;

/// The start of the client id with which mirror links introduce themselves. This is routing and not access control, so the id
/// need not be authenticated.
const EXEMPT_PREFIX: &[u8] = b"ottla-mirror";
/// The most bytes of a client id that are kept.
const MAX_ID_BYTES: usize = 1000;
/// How long a client may take to read its last responses and close its end.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request waits before its connection is closed. It is below the default timeouts of all common clients but for
/// kafka-go's Metadata requests, and it bounds how long a client that has gone keeps its connection.
const MAX_HOLD: Duration = Duration::from_secs(8);
/// How long the first refusal takes if a client comes back without having asked for metadata. kafka-go asks only on a timer of up
/// to six seconds, and its ten attempts must outlast that.
const RETURN_DELAY: Duration = Duration::from_millis(500);
/// How long a connection gets refusals instead of being closed, so that a Metadata request behind the refused ones is answered.
const REFUSAL_PERIOD: Duration = Duration::from_secs(1);
/// How long a client has to read a redirection before its connection is closed. kafka-python discards a response that it finds
/// together with the end of the stream, and its consumer fails if it loses its coordinator's address and then the metadata.
const READ_DELAY: Duration = Duration::from_millis(500);

/// What a connection is about to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    /// It has sent no further request.
    Idle,
    /// It wants the API versions, or to log in.
    Introduction,
    /// It wants to know which broker leads a partition, or coordinates a group or a transaction.
    Discovery,
    /// It wants the brokers without any topic, as admin clients do before they change something.
    BrokerList,
    /// It wants to push its metrics, which idle clients do too.
    Telemetry,
    /// It has a request that [`refusals`] can answer.
    Refusable,
    /// It has any other request.
    Work,
}

impl Intent {
    pub(super) fn of(api: ApiKey) -> Self {
        match api {
            ApiKey::ApiVersions | ApiKey::SaslHandshake => Self::Introduction,
            ApiKey::Metadata | ApiKey::FindCoordinator => Self::Discovery,
            ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry => Self::Telemetry,
            _ if refusals::of(api).is_some() => Self::Refusable,
            _ => Self::Work,
        }
    }

    /// Such a request is never carried out once it has waited, because its client may have sent it again elsewhere.
    pub(super) fn is_work(self) -> bool {
        matches!(self, Self::Refusable | Self::Work)
    }
}

/// What the cluster does with a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Serving,
    Holding,
    /// Even ApiVersions waits, because the client is unknown and may produce with `acks=0`.
    HoldingUnknown,
    Redirecting,
    Closing,
}

/// The requests that a connection has started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct History {
    /// Whether one of them belongs to a particular broker.
    has_worked: bool,
    /// Whether the client has been told the new primary's brokers.
    is_redirected: bool,
    first_refusal: Option<Instant>,
}

impl History {
    fn note(&mut self, intent: Intent, is_leaving: bool) {
        self.has_worked |= intent.is_work() || intent == Intent::Telemetry;
        match intent {
            _ if !is_leaving => (self.is_redirected, self.first_refusal) = (false, None),
            Intent::Discovery => self.is_redirected = true,
            Intent::Refusable => self.first_refusal = self.first_refusal.or_else(|| Some(Instant::now())),
            _ => {}
        }
    }

    fn may_go_on(self, phase: Phase, intent: Intent) -> bool {
        match (phase, intent) {
            (Phase::Redirecting, Intent::Refusable) => {
                !self.is_redirected && self.first_refusal.is_none_or(|at| at.elapsed() < REFUSAL_PERIOD)
            }
            // The close makes Java and librdkafka ask for metadata. kafka-go would miss a turn if its connection for that were closed.
            // A connection that has just had a response stays open, because kafka-python prefers it for its next Metadata request.
            (Phase::Redirecting, Intent::Idle) => {
                !self.has_worked || self.first_refusal.is_some() || self.is_redirected
            }
            (Phase::Closing, _)
            | (_, Intent::Telemetry | Intent::Refusable | Intent::Work)
            | (Phase::Holding | Phase::HoldingUnknown, Intent::Discovery | Intent::BrokerList)
            | (Phase::Redirecting, Intent::BrokerList)
            | (Phase::HoldingUnknown, Intent::Introduction) => false,
            (_, Intent::Idle | Intent::Introduction | Intent::Discovery | Intent::BrokerList) => true,
        }
    }
}

/// Decides whether one connection may send another request.
#[derive(Debug)]
pub(super) struct TurnAwayGate {
    /// `None` if the connection is never turned away.
    setting: Option<watch::Receiver<TurnedAway>>,
    /// The last value of `setting`, so that a request takes no lock.
    current: TurnedAway,
    /// The start of the first request's client id.
    client_id: Option<Box<[u8]>>,
    /// Whether the first request was ApiVersions.
    has_asked_versions: bool,
    /// Whether the connection was in use while the gate was open.
    was_admitted: bool,
    role: ClientRole,
    /// The role that [`Self::note_moving`] has reported since the gate closed.
    noted_role: Option<ClientRole>,
    /// Whether the last request that has arrived is a Metadata request without topics.
    wants_broker_list: bool,
    history: History,
}

impl TurnAwayGate {
    /// Controllers turn nobody away, because they serve only administrators.
    pub(super) fn of(node: &ServingNode) -> Self {
        Self::new(matches!(node, ServingNode::Broker(_)).then(|| node.images().turned_away()))
    }

    fn new(mut setting: Option<watch::Receiver<TurnedAway>>) -> Self {
        setting.iter_mut().for_each(watch::Receiver::mark_changed);
        Self {
            setting,
            current: TurnedAway::Nobody,
            client_id: None,
            has_asked_versions: false,
            was_admitted: false,
            role: ClientRole::Idle,
            noted_role: None,
            wants_broker_list: false,
            history: History::default(),
        }
    }

    /// Notes a request frame, and returns whether it is the connection's first. Only that one can make the connection exempt.
    pub(super) fn note_frame(&mut self, frame: &[u8]) -> bool {
        if self.client_id.is_some() {
            return false;
        }
        let id = client_id(frame).unwrap_or_default();
        self.client_id = Some(id[..id.len().min(MAX_ID_BYTES)].into());
        self.has_asked_versions = frame.starts_with(&(ApiKey::ApiVersions as i16).to_be_bytes());
        if self.is_mirror_link() {
            (self.setting, self.current) = (None, TurnedAway::Nobody);
        }
        true
    }

    /// Notes a request that has arrived, and may never start.
    pub(super) fn note_request(&mut self, request: &ValidatedRequestFrame) {
        let (api, version) = (request.api.key, request.version);
        self.role = self.role.max(role_of(api, version, &request.body));
        self.wants_broker_list = api == ApiKey::Metadata && has_no_topics(version, &request.body);
    }

    /// Tells the broker about the client once the gate has closed, so that its later connections are recognized.
    pub(super) fn note_moving(&mut self, node: &ServingNode, client: &ClientConnection) {
        if let (ServingNode::Broker(broker), CallerIdentity::Client(principal)) = (node, &client.identity)
            && (self.was_admitted || self.role == ClientRole::LacksAcks)
            && self.noted_role.replace(self.role) != Some(self.role)
        {
            broker
                .mirrors
                .note_moving(self.name(client, principal.as_str()), self.role);
        }
    }

    fn name<'a>(&'a self, client: &ClientConnection, principal: &'a str) -> ClientName<'a> {
        ClientName {
            client_id: self.client_id.as_deref().unwrap_or_default(),
            host: client.address.ip(),
            principal,
        }
    }

    /// Notes that a request starts.
    pub(super) fn note_start(&mut self, api: ApiKey) {
        self.history.note(Intent::of(api), self.is_leaving());
    }

    /// Whether the client has introduced itself as a mirror link.
    pub(super) fn is_mirror_link(&self) -> bool {
        self.client_id
            .as_ref()
            .is_some_and(|id| id.starts_with(EXEMPT_PREFIX))
    }

    /// Whether the connection must [`Self::pass`] before it starts another request.
    pub(super) fn is_closed(&mut self) -> bool {
        if let Some(setting) = &mut self.setting
            && setting.has_changed().unwrap_or(false)
        {
            self.current = *setting.borrow_and_update();
        }
        // Until its first request, the connection may be a mirror link's.
        let (is_closed, is_used) = (self.current.affects_all_requests(), self.client_id.is_some());
        if is_used && !is_closed {
            (self.was_admitted, self.noted_role) = (true, None);
        }
        is_closed && is_used
    }

    /// Whether the client belonged to another cluster when [`Self::is_closed`] or [`Self::pass`] was last called.
    pub(super) fn is_leaving(&self) -> bool {
        self.current == TurnedAway::Everybody
    }

    /// Resolves when the setting differs from the one that the gate has last seen, so that an idle connection follows it too.
    pub(super) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let (mut setting, seen) = (self.setting.clone(), self.current);
        async move {
            if let Some(setting) = &mut setting
                && setting.wait_for(|now| *now != seen).await.is_ok()
            {
                return;
            }
            std::future::pending::<()>().await;
        }
    }

    /// Waits while the cluster holds its clients, and returns whether the connection may go on. `principal` is empty before the login.
    pub(super) async fn pass(
        &mut self,
        node: &ServingNode,
        client: &ClientConnection,
        principal: &str,
        intent: Intent,
    ) -> bool {
        let ServingNode::Broker(broker) = node else {
            return true;
        };
        let intent = match intent {
            Intent::Discovery if self.wants_broker_list => Intent::BrokerList,
            other => other,
        };
        if intent.is_work() {
            list_as_turned_away(broker, self.name(client, principal));
        }
        let mut phase = self.phase(broker, client, principal).await;
        if matches!(phase, Phase::Holding | Phase::HoldingUnknown) && !self.history.may_go_on(phase, intent) {
            let _ = timeout(MAX_HOLD, self.changed()).await;
            phase = self.phase(broker, client, principal).await;
        } else if phase == Phase::Redirecting && intent.is_work() && self.history == History::default() {
            sleep(RETURN_DELAY).await;
        }
        let name = self.name(client, principal);
        match (phase, intent) {
            (Phase::Redirecting, Intent::BrokerList) => {
                if broker.mirrors.moving_role(name) == Some(ClientRole::EmbeddedAdmin) {
                    return true;
                }
                // A producer without topics asks again at once. It is only idle, and its next record makes it name a topic.
                sleep(RETURN_DELAY).await;
            }
            (Phase::Closing, _) if intent != Intent::Idle => list_as_turned_away(broker, name),
            _ => {}
        }
        self.history.may_go_on(phase, intent)
    }

    async fn phase(&mut self, broker: &BrokerContext, client: &ClientConnection, principal: &str) -> Phase {
        if !self.is_closed() {
            return Phase::Serving;
        }
        if self.role == ClientRole::LacksAcks {
            return Phase::Closing;
        }
        if self.is_leaving() {
            if !broker.mirrors.can_redirect(&client.listener).await {
                return Phase::Closing;
            }
            broker.mirrors.fetch_moving_clients().await;
        }
        match (
            self.is_leaving(),
            broker.mirrors.moving_role(self.name(client, principal)),
        ) {
            (_, Some(ClientRole::LacksAcks)) | (true, None | Some(ClientRole::Tool)) => Phase::Closing,
            (true, Some(_)) => Phase::Redirecting,
            (false, Some(_)) => Phase::Holding,
            (false, None) => Phase::HoldingUnknown,
        }
    }

    /// Counts the connection as turned away, and prepares `stream` to be dropped. `has_responses` says whether the client was sent
    /// anything beyond ApiVersions and its login.
    pub(super) async fn close(&self, stream: &mut SniffedStream, has_responses: bool) {
        metrics::counter!(metric_names::CONNECTIONS_TURNED_AWAY).increment(1);
        if self.history.is_redirected && self.role != ClientRole::LacksAcks {
            sleep(READ_DELAY).await;
        }
        // franz-go takes an orderly close before its first response for a wrong security protocol, and fails its records. KafkaJS,
        // which reconnects without ApiVersions, forgets a broker only after an orderly close. A producer with `acks=0` may never
        // read, so only a reset stops its writes.
        if self.role != ClientRole::LacksAcks && (has_responses || !self.has_asked_versions) {
            close_after_responses(stream).await;
        } else {
            let _ = socket2::SockRef::from(stream.socket()).set_linger(Some(Duration::ZERO));
        }
    }
}

/// Lists a client for the switchover, which names those that never arrive at the new primary.
fn list_as_turned_away(broker: &BrokerContext, client: ClientName<'_>) {
    let clients = broker.connections.turned_away();
    if clients.add(client.client_id, client.host, client.principal, Instant::now()) {
        let client_id = String::from_utf8_lossy(client.client_id);
        tracing::info!(host = %client.host, ?client_id, "turning Kafka clients away, because {TURNED_AWAY_KEY} is set");
    }
}

/// What a request shows about its client.
fn role_of(api: ApiKey, version: i16, body: &[u8]) -> ClientRole {
    match api {
        ApiKey::Produce if has_no_acks(version, body) => ClientRole::LacksAcks,
        ApiKey::Produce
        | ApiKey::InitProducerId
        | ApiKey::AddPartitionsToTxn
        | ApiKey::AddOffsetsToTxn
        | ApiKey::TxnOffsetCommit
        | ApiKey::EndTxn
        | ApiKey::Fetch
        | ApiKey::ShareFetch
        | ApiKey::ShareAcknowledge
        | ApiKey::JoinGroup
        | ApiKey::SyncGroup
        | ApiKey::Heartbeat
        | ApiKey::ConsumerGroupHeartbeat
        | ApiKey::ShareGroupHeartbeat
        | ApiKey::StreamsGroupHeartbeat => ClientRole::Application,
        // Consumers and tools both send these.
        ApiKey::ListOffsets
        | ApiKey::OffsetForLeaderEpoch
        | ApiKey::OffsetFetch
        | ApiKey::OffsetCommit
        | ApiKey::LeaveGroup => ClientRole::Idle,
        _ if Intent::of(api).is_work() => ClientRole::Tool,
        _ => ClientRole::Idle,
    }
}

/// Whether the body of a Metadata request begins with an empty list of topics. In version 0, that means all topics.
fn has_no_topics(version: i16, body: &[u8]) -> bool {
    matches!((version, body), (1..=8, [0, 0, 0, 0, ..]) | (9.., [1, ..]))
}

/// The client id of a request. It is in the same place in every header version, also those that this broker does not know.
fn client_id(frame: &[u8]) -> Option<&[u8]> {
    let (length, rest) = frame.get(8..)?.split_first_chunk::<2>()?;
    rest.get(..usize::try_from(i16::from_be_bytes(*length)).ok()?)
}

/// Whether the body of a Produce request has `acks=0`. That field follows the transactional id, which is then null or empty.
fn has_no_acks(version: i16, body: &[u8]) -> bool {
    matches!(
        (version, body),
        (0..=2, [0, 0, ..]) | (3..=8, [0xff, 0xff, 0, 0, ..] | [0, 0, 0, 0, ..]) | (9.., [0 | 1, 0, 0, ..])
    )
}

/// Ends the stream, and discards requests until the client closes too. Closing a socket with unread requests would reset the
/// connection and could destroy the last responses. A producer without idempotence would then write their records again.
pub(super) async fn close_after_responses(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let closing = async {
        stream.shutdown().await?;
        tokio::io::copy(stream, &mut tokio::io::sink()).await
    };
    // The connection ends either way.
    let _ = timeout(CLOSE_TIMEOUT, closing).await;
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn frame(length: i16, rest: &str) -> Vec<u8> {
        [
            &[0, 18, 0, 99, 0, 0, 0, 1][..],
            &length.to_be_bytes(),
            rest.as_bytes(),
        ]
        .concat()
    }

    #[test]
    fn the_gate_follows_the_setting_after_the_first_request() {
        use TurnedAway::{Everybody, NewTransactions, Nobody, UntilPromoted};

        let setting = watch::Sender::new(Everybody);
        let mut gate = TurnAwayGate::new(Some(setting.subscribe()));
        assert!(!gate.is_closed());
        gate.note_frame(&frame(3, "app"));
        for (next, is_closed) in [
            (Nobody, false),
            (NewTransactions, false),
            (UntilPromoted, true),
            (Everybody, true),
        ] {
            setting.send_replace(next);
            assert!(gate.changed().now_or_never().is_some());
            assert_eq!([gate.is_closed(), gate.is_closed()], [is_closed; 2]);
            assert!(gate.changed().now_or_never().is_none());
        }
    }

    fn allowed(history: History, phase: Phase) -> Vec<Intent> {
        use Intent::{BrokerList, Discovery, Idle, Introduction, Refusable, Telemetry, Work};

        let intents = [
            Idle,
            Introduction,
            Discovery,
            BrokerList,
            Telemetry,
            Refusable,
            Work,
        ]
        .into_iter();
        intents
            .filter(|intent| history.may_go_on(phase, *intent))
            .collect()
    }

    #[test]
    fn work_that_was_turned_away_is_never_carried_out_and_only_connections_without_work_stay_open() {
        use Intent::{Discovery, Idle, Introduction, Refusable};

        let mut history = History::default();
        history.note(Discovery, false);
        assert_eq!(
            allowed(history, Phase::Redirecting),
            [Idle, Introduction, Discovery, Refusable]
        );
        history.note(Refusable, false);
        assert_eq!(
            allowed(history, Phase::Serving),
            [Idle, Introduction, Discovery, Intent::BrokerList]
        );
        assert_eq!(allowed(history, Phase::Holding), [Idle, Introduction]);
        assert_eq!(
            allowed(history, Phase::Redirecting),
            [Introduction, Discovery, Refusable]
        );
        assert_eq!(allowed(history, Phase::HoldingUnknown), [Idle]);
        assert_eq!(allowed(history, Phase::Closing), []);
    }

    #[test]
    fn acks_0_is_recognized_in_every_version() {
        use kafka_protocol::messages::ProduceRequest;
        use kafka_protocol::protocol::{Encodable, Message};

        for version in ProduceRequest::VERSIONS.min..=ProduceRequest::VERSIONS.max {
            for acks in [-1, 0, 1] {
                let mut body = bytes::BytesMut::new();
                let request = ProduceRequest::default().with_acks(acks);
                request
                    .encode(&mut body, version)
                    .expect("the version is supported");
                assert_eq!(has_no_acks(version, &body), acks == 0, "version {version}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn refusals_end_once_the_client_knows_the_new_primary_or_has_had_time_to_ask() {
        use Intent::{Discovery, Idle, Introduction, Refusable};

        let mut refused = History::default();
        refused.note(Refusable, true);
        assert_eq!(
            allowed(refused, Phase::Redirecting),
            [Idle, Introduction, Discovery, Refusable]
        );
        let mut redirected = refused;
        redirected.note(Discovery, true);
        assert_eq!(
            allowed(redirected, Phase::Redirecting),
            [Idle, Introduction, Discovery]
        );
        tokio::time::advance(REFUSAL_PERIOD).await;
        assert_eq!(
            allowed(refused, Phase::Redirecting),
            [Idle, Introduction, Discovery]
        );
    }

    #[test]
    fn only_the_client_id_of_the_first_request_exempts_a_connection() {
        let setting = watch::Sender::new(TurnedAway::Everybody);
        for (first, is_exempt) in [
            (frame(12, "ottla-mirror"), true),
            (frame(15, "ottla-mirror-dr and a body"), true),
            (frame(5, "ottla-mirror"), false),
            (frame(-1, "ottla-mirror"), false),
            (frame(99, "ottla-mirror"), false),
            (vec![0, 18], false),
        ] {
            let mut gate = TurnAwayGate::new(Some(setting.subscribe()));
            assert!(gate.note_frame(&first));
            assert!(!gate.note_frame(&frame(12, "ottla-mirror")));
            assert_eq!(gate.is_closed(), !is_exempt, "{first:?}");
        }
    }
}
