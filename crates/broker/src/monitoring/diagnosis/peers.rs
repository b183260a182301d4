//! Checks the connection to another node's inter-broker or controller listener, and reads that node's clock.

use std::time::Duration;

use protocol::grpc::v1::node_client::NodeClient;
use protocol::grpc::v1::{PeerDiagnosis, PeerFailure, PeerStep, ProbeRequest};
use protocol::{BrokerId, wall_ms};
use tokio::time::{Instant, timeout_at};
use tonic::Code;
use transport::{ConnectFailure, Dialer};

use super::seconds_left;
use crate::control_plane::identity::NodeIdentity;

/// The timeout for checking the connection to another node. It is shorter than the timeout of a broker that forwarded
/// the diagnosis request, so that the result still reaches it.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Checks a peer over a new connection. An existing connection would hide an expired certificate, a deleted DNS name or
/// a new firewall rule.
pub(super) async fn check(
    identity: &NodeIdentity,
    dialer: &Dialer,
    id: BrokerId,
    address: &str,
) -> PeerDiagnosis {
    let found = probe_peer(identity, dialer, id, address)
        .await
        .unwrap_or_else(|failure| PeerDiagnosis {
            failure: Some(PeerFailure {
                step: step_of(&failure).into(),
                reason: failure.to_string(),
            }),
            ..PeerDiagnosis::default()
        });
    PeerDiagnosis {
        node_id: id.get(),
        address: address.to_owned(),
        ..found
    }
}

async fn probe_peer(
    identity: &NodeIdentity,
    dialer: &Dialer,
    id: BrokerId,
    address: &str,
) -> Result<PeerDiagnosis, ConnectFailure> {
    let deadline = Instant::now() + TIMEOUT;
    let endpoint = Dialer::endpoint(address).map_err(|error| ConnectFailure::Other(error.to_string()))?;
    let mut node = NodeClient::new(dialer.connect_lazy(&endpoint));
    let request = || ProbeRequest {
        hello: Some(identity.hello(Some(id))),
    };
    let calls = async {
        // Only the internal port serves this call, so it verifies both the node and the port.
        node.probe(request()).await?;
        let (sent_ms, sent) = (wall_ms(), Instant::now());
        let process = node.describe_process(request()).await?.into_inner();
        let half_trip_ms = sent.elapsed().as_millis() as i64 / 2;
        Ok(PeerDiagnosis {
            clock_ahead_ms: process.clock_ms.saturating_sub(sent_ms + half_trip_ms),
            clock_error_ms: half_trip_ms,
            process: Some(process),
            ..PeerDiagnosis::default()
        })
    };
    // Each sets up a connection, which takes several round trips. The check has the better description of a failure.
    let (certificate, response) = tokio::try_join!(dialer.check(address, deadline), async {
        Ok(timeout_at(deadline, calls).await)
    })?;
    let response = response
        .map_err(|_| ConnectFailure::TimedOut)?
        .map(|found| PeerDiagnosis {
            certificate_seconds_left: certificate.as_ref().map(seconds_left),
            ..found
        });
    response.map_err(|status: tonic::Status| match status.code() {
        Code::Unimplemented => ConnectFailure::Other(
            "the address is not a node's internal port (an inter-broker or controller listener)".to_owned(),
        ),
        _ => ConnectFailure::Other(status.message().to_owned()),
    })
}

fn step_of(failure: &ConnectFailure) -> PeerStep {
    match failure {
        ConnectFailure::Unresolved | ConnectFailure::SlowLookup => PeerStep::Dns,
        ConnectFailure::Tls(_) | ConnectFailure::RequiresTls | ConnectFailure::LacksTls => PeerStep::Tls,
        _ => PeerStep::Connect,
    }
}
