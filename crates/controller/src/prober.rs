//! Connects to another node and asks for its identity (a probe). Probes distinguish a crashed process from an
//! unresponsive one, and let the voters find each other.

use std::io;
use std::time::Duration;

use protocol::grpc::v1::node_client::NodeClient;
use protocol::grpc::v1::{InternalHello, ProbeReply, ProbeRequest};
use protocol::{BrokerId, IncarnationId};
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};
use transport::{Dialer, PeerChannel, ROUND_TRIP_TIMEOUT, Traffic};

use crate::decisions::ProbeResult;
use crate::identity::NodeIdentity;

/// How long a liveness probe may take. Without a result, the session timeout decides whether the broker is fenced.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The delay before a probe retries after an inconclusive result, such as a connection reset. A dying process loses its
/// session a moment before its port starts to refuse connections.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// Checks whether the process `incarnation` of `broker` is still running, by connecting to `address` and asking for its
/// identity.
pub(crate) async fn probe(
    identity: &NodeIdentity,
    broker: BrokerId,
    address: &str,
    incarnation: IncarnationId,
) -> ProbeResult {
    let until_certain = async {
        loop {
            match send_probe(identity, broker, address, incarnation).await {
                ProbeResult::TimedOut => sleep(RETRY_INTERVAL).await,
                certain => return certain,
            }
        }
    };
    timeout(PROBE_TIMEOUT, until_certain)
        .await
        .unwrap_or(ProbeResult::TimedOut)
}

async fn send_probe(
    identity: &NodeIdentity,
    broker: BrokerId,
    address: &str,
    incarnation: IncarnationId,
) -> ProbeResult {
    let Ok(channel) = identity.dialer.to_brokers().channel(address, Traffic::Control) else {
        return ProbeResult::TimedOut;
    };
    match channel.connect().await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return ProbeResult::Refused,
        Err(_) => return ProbeResult::TimedOut,
    }
    let request = ProbeRequest {
        hello: Some(identity.hello(Some(broker))),
    };
    match NodeClient::new(channel).probe(request).await {
        Ok(reply) => {
            let hello = reply.into_inner().hello.unwrap_or_default();
            let same = IncarnationId::from_slice(&hello.incarnation_id) == Some(incarnation);
            if same && hello.node_id == broker.get() {
                ProbeResult::Alive
            } else {
                ProbeResult::OtherIncarnation
            }
        }
        // Another node, or a node of another cluster, listens where the broker did.
        Err(status) if status.code() == Code::FailedPrecondition => ProbeResult::OtherIncarnation,
        Err(_) => ProbeResult::TimedOut,
    }
}

/// Asks the node at `address` for its identity and quorum status.
pub(crate) async fn identify_node(
    dialer: &Dialer,
    address: &str,
    hello: InternalHello,
) -> Result<ProbeReply, Status> {
    let probe_call = async {
        let channel = connect(dialer, address).await?;
        let request = ProbeRequest { hello: Some(hello) };
        Ok(NodeClient::new(channel).probe(request).await?.into_inner())
    };
    timeout(ROUND_TRIP_TIMEOUT, probe_call)
        .await
        .unwrap_or_else(|_| Err(Status::deadline_exceeded("the broker liveness probe timed out")))
}

/// Waits until the channel for probes of `address` is connected.
pub(crate) async fn connect(dialer: &Dialer, address: &str) -> Result<PeerChannel, Status> {
    let channel = dialer
        .channel(address, Traffic::Control)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    match channel.connect().await {
        Ok(_) => Ok(channel),
        Err(error) if error.kind() == io::ErrorKind::TimedOut => {
            Err(Status::deadline_exceeded(error.to_string()))
        }
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use protocol::{ClusterId, DirectoryId};
    use security::Secret;
    use security::tls::TrustStore;
    use tokio::net::TcpListener;
    use transport::ClientTls;

    use super::*;

    fn identity() -> NodeIdentity {
        NodeIdentity {
            cluster_id: ClusterId::new("c").unwrap(),
            node_id: BrokerId(101),
            directory_id: DirectoryId::random(),
            incarnation: IncarnationId::random(),
            dialer: Dialer::plain(),
            migration: crate::migration_guard::MigrationGuard::default(),
        }
    }

    #[tokio::test]
    async fn a_closed_port_is_refused_and_an_unresponsive_listener_times_out() {
        let identity = identity();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let wanted = IncarnationId::random();
        let probed = probe(&identity, BrokerId(1), &address, wanted).await;
        assert_eq!(probed, ProbeResult::TimedOut);
        drop(listener);
        let probed = probe(&identity, BrokerId(1), &address, wanted).await;
        assert_eq!(probed, ProbeResult::Refused);
    }

    /// A crash must also be distinguished from an unresponsive node with TLS, because that determines how soon a leader
    /// is replaced.
    #[tokio::test]
    async fn a_dead_node_is_detected_with_tls() {
        const HOUR: Duration = Duration::from_secs(3600);
        let authority = transport::CertificateAuthority::create("test CA", HOUR).unwrap();
        let trust = TrustStore::Inline(Secret::new(authority.certificate()));
        let dialer = Dialer::tls(Arc::new(ClientTls::new(None, trust).unwrap()));
        let identity = NodeIdentity { dialer, ..identity() };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let wanted = IncarnationId::random();
        let probed = probe(&identity, BrokerId(1), &address, wanted).await;
        assert_eq!(probed, ProbeResult::TimedOut, "nobody shakes hands");
        drop(listener);
        let probed = probe(&identity, BrokerId(1), &address, wanted).await;
        assert_eq!(probed, ProbeResult::Refused);
    }

    #[tokio::test]
    async fn a_closing_port_is_probed_again() {
        let identity = identity();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        // Like a dying process, accept and close one connection and then stop listening.
        let dying = tokio::spawn(async move { drop(listener.accept().await) });
        let probed = probe(&identity, BrokerId(1), &address, IncarnationId::random()).await;
        assert_eq!(probed, ProbeResult::Refused);
        dying.await.unwrap();
    }
}
