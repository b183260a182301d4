//! A test broker with a SASL listener, and its users.

use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use broker::config::{BrokerConfig, HostPort, ListenerConfig, SecurityProtocol};
use broker_lifecycle::Broker;
use metadata::{Endpoint, access};
use protocol::IncarnationId;
use protocol::grpc::v1::MetadataRecord;
use security::sasl::{SaslMechanism, SaslSettings};
use security::scram::{ScramCredential, ScramMechanism};
use server::http::recorder;
use tempfile::TempDir;

use super::client::Client;
use crate::fake_controller::{FakeController, SessionPeer};
use crate::whole_broker;

/// The delay before the response to a failed login.
pub(crate) const DELAY: Duration = Duration::from_millis(50);

/// SASL settings that use the cluster's SCRAM credentials, with sessions that never expire.
pub(crate) fn settings() -> SaslSettings {
    SaslSettings {
        mechanisms: vec![
            SaslMechanism::Plain,
            SaslMechanism::Scram(ScramMechanism::Sha256),
            SaslMechanism::Scram(ScramMechanism::Sha512),
        ],
        plain_users: None,
        oauth: None,
        kerberos: None,
        max_receive_bytes: 10_000,
        max_reauth: None,
        failure_delay: DELAY,
    }
}

/// A broker whose second listener requires SASL. The cluster has the users alice and bob.
pub(crate) struct Cluster {
    pub(crate) open: SocketAddr,
    pub(crate) secured: SocketAddr,
    _broker: Broker,
    /// The controller session. It must stay open for the broker to remain registered and ready.
    pub(crate) session: SessionPeer,
    _controller: FakeController,
    _dir: TempDir,
}

impl Cluster {
    pub(crate) async fn start(sasl: SaslSettings, known: Vec<MetadataRecord>) -> Self {
        Self::start_with(sasl, known, |_| {}).await
    }

    pub(crate) async fn start_with(
        sasl: SaslSettings,
        known: Vec<MetadataRecord>,
        adjust: impl FnOnce(&mut BrokerConfig),
    ) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut controller = FakeController::start(101).await;
        controller.say_active(Some(controller.active_in(1)));
        let mut config = whole_broker::config(&controller, dir.path());
        add_listener(&mut config, sasl);
        adjust(&mut config);
        let never = tokio_util::sync::CancellationToken::new();
        let broker = Broker::start(
            config,
            IncarnationId::random(),
            recorder().handle().into(),
            &never,
        );
        let broker = broker.await.expect("it starts");
        let mut session = controller.next_session().await;
        let users = [("alice", "secret of alice"), ("bob", "secret of bob")];
        let credentials = users.into_iter().flat_map(|(user, password)| {
            ScramMechanism::ALL.map(|mechanism| {
                let iterations = NonZeroU32::new(4096).expect("not 0");
                let credential =
                    ScramCredential::from_password(mechanism, b"salt".to_vec(), iterations, password);
                access::credential_record(user, mechanism, Some(&credential))
            })
        });
        whole_broker::bring_up(&mut session, credentials.chain(known).collect()).await;
        whole_broker::until_ready(&broker).await;
        let (open, secured) = (broker.client_addresses()[0].1, broker.client_addresses()[1].1);
        Self {
            open,
            secured,
            _broker: broker,
            session,
            _controller: controller,
            _dir: dir,
        }
    }

    /// A client of the SASL listener.
    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.secured).await
    }
}

fn add_listener(config: &mut BrokerConfig, sasl: SaslSettings) {
    config.listeners.push(ListenerConfig {
        name: "SECURED".to_owned(),
        bind: HostPort::new("127.0.0.1", 0),
        security_protocol: SecurityProtocol::SaslPlaintext,
        tls: None,
        sasl: Some(sasl),
    });
    config.advertised.push(Endpoint {
        listener: "SECURED".to_owned(),
        host: "localhost".to_owned(),
        port: 0,
        security_protocol: "SASL_PLAINTEXT".to_owned(),
    });
}
