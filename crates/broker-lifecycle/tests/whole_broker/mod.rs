//! Starts a whole broker for tests, and takes it through registration with a fake controller.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use broker::config::ConsoleSettings;
use broker::config::{BrokerConfig, ConnectionLimits, HostPort, ListenerConfig, SecurityProtocol};
use broker_lifecycle::Broker;
use metadata::Endpoint;
use metadata::configs::NodeDefaults;
use protocol::features::{METADATA_FLOOR, METADATA_VERSION, SUPPORTED, SupportedFeatureRange};
use protocol::grpc::v1::controller_message::Message;
use protocol::grpc::v1::metadata_record::Record;
use protocol::grpc::v1::{
    BrokerChangeRecord, BrokerState, CommittedEntries, CommittedEntry, FeatureRecord, InternalHello,
    MetadataEntry, MetadataRecord, RegisterBrokerRecord, Registered,
};
use protocol::{BrokerId, LOWEST_INTERNAL_VERSION};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::fake_controller::{FakeController, SOON, SessionPeer};

/// The id that the fake controller's metadata entries carry to identify its leadership.
pub(crate) const CLAIM: [u8; 16] = [7; 16];

/// A broker configuration with one plaintext listener. Tests may add more.
pub(crate) fn config(controller: &FakeController, dir: &Path) -> BrokerConfig {
    let node_id = BrokerId(1);
    BrokerConfig {
        object_store: None,
        external_catalog: None,
        connect_clusters: Vec::new(),
        node_id,
        cluster_id: None,
        listeners: vec![ListenerConfig {
            name: String::from("PLAINTEXT"),
            bind: HostPort::new("127.0.0.1", 0),
            security_protocol: SecurityProtocol::Plaintext,
            tls: None,
            sasl: None,
        }],
        advertised: vec![Endpoint {
            listener: String::from("PLAINTEXT"),
            host: String::from("localhost"),
            port: 0,
            security_protocol: String::from("PLAINTEXT"),
        }],
        listeners_without_host: Vec::new(),
        internal_listen: HostPort::new("127.0.0.1", 0),
        internal_advertised: HostPort::new("127.0.0.1", 0),
        controllers: vec![controller.voter()],
        log_dirs: vec![dir.to_owned()],
        rack: None,
        heartbeat_interval: Duration::from_millis(50),
        // The fake controller does not respond to heartbeats, so the session must not time out.
        session_timeout: Duration::from_secs(3600),
        controlled_shutdown_timeout: SOON,
        stale_metadata_grace: Duration::ZERO,
        shutdown_min_isr_wait: Duration::ZERO,
        replica_lag_time_max: Duration::from_secs(30),
        socket_request_max_bytes: 1 << 20,
        fetch_session_slots: 1000,
        fetch_max_bytes: 55 << 20,
        client_memory_bytes: None,
        console: ConsoleSettings::default(),
        connections: ConnectionLimits::default(),
        auto_create_topics: true,
        authorizer: None,
        delegation_token_key: None,
        telemetry_max_bytes: 1 << 20,
        metric_names_public: false,
        replica_selector: broker::config::ReplicaSelector::Leader,
        shared_listener: None,
        node_security: transport::NodeSecurity::default(),
        max_partitions_described: 2000,
        batch_validation_header_only: false,
        groups: broker::config::GroupSettings::default(),
        transactions: broker::config::TransactionSettings::default(),
        append_threads: 2,
        read_threads: 2,
        flush_threads: 1,
        retention_check: Duration::from_secs(300),
        journal_dir: None,
        recovery_threads_per_dir: 1,
        node_defaults: NodeDefaults::new(BTreeMap::new()),
        static_values: BTreeMap::new(),
    }
}

/// The fake controller's handshake message.
pub(crate) fn hello() -> InternalHello {
    InternalHello {
        cluster_id: String::from("test"),
        node_id: 101,
        protocol_version: LOWEST_INTERNAL_VERSION,
        expected_node_id: -1,
        features: SUPPORTED.iter().map(SupportedFeatureRange::to_wire).collect(),
        ..InternalHello::default()
    }
}

/// Plays the controller's part of a broker's startup: sends the controller's first metadata entry, the registration
/// with the `known` records, and the state that unfences the broker.
pub(crate) async fn bring_up(session: &mut SessionPeer, known: Vec<MetadataRecord>) {
    let register = session.register.clone();
    let entry = |makes_claim, records| MetadataEntry {
        format_version: 1,
        claim_id: CLAIM.to_vec().into(),
        makes_claim,
        records,
        ..MetadataEntry::default()
    };
    let registration = Record::RegisterBroker(RegisterBrokerRecord {
        broker_id: 1,
        incarnation_id: register.hello.as_ref().expect("a hello").incarnation_id.clone(),
        broker_epoch: 1,
        listeners: register.listeners.clone(),
        internal_address: register.internal_address.clone(),
        rack: String::new(),
        log_dirs: register.log_dirs.clone(),
        version: register.version.clone(),
    });
    session
        .send(
            1,
            Message::Registered(Registered {
                broker_epoch: 1,
                catch_up_to: 1,
                controller: Some(hello()),
            }),
        )
        .await;
    let committed = |offset, entry: MetadataEntry| CommittedEntry {
        offset,
        epoch: 1,
        entry: Some(prost::Message::encode_to_vec(&entry).into()),
    };
    let floor = FeatureRecord {
        name: METADATA_VERSION.to_owned(),
        level: METADATA_FLOOR.into(),
    };
    let mut records = vec![metadata::records::record(Record::Feature(floor))];
    records.extend(known);
    records.push(MetadataRecord {
        record: Some(registration),
    });
    let unfenced = BrokerChangeRecord {
        broker_id: 1,
        broker_epoch: 1,
        fenced: Some(false),
        ..BrokerChangeRecord::default()
    };
    records.push(MetadataRecord {
        record: Some(Record::BrokerChange(unfenced)),
    });
    session
        .send(
            1,
            Message::Entries(CommittedEntries {
                entries: vec![
                    committed(0, entry(true, Vec::new())),
                    committed(1, entry(false, records)),
                ],
            }),
        )
        .await;
    session.heartbeat(|heartbeat| heartbeat.applied_offset == 1).await;
    let state = BrokerState {
        fenced: false,
        caught_up: true,
        may_shut_down: false,
        committed_offset: 1,
        ..BrokerState::default()
    };
    session.send(1, Message::State(state)).await;
}

/// Waits until `/readyz` succeeds. All ports serve from then on.
pub(crate) async fn until_ready(broker: &Broker) {
    let ready = async {
        let mut response = String::new();
        while !response.starts_with("HTTP/1.0 200") {
            response.clear();
            let mut stream = TcpStream::connect(broker.internal_address()).await?;
            stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n").await?;
            stream.read_to_string(&mut response).await?;
        }
        std::io::Result::Ok(())
    };
    timeout(SOON, ready)
        .await
        .expect("ready in time")
        .expect("the port answers");
}
