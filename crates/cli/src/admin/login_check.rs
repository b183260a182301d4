//! Checks credentials once, for commands whose Kafka client would retry wrong ones for minutes.

use metadata::configs::TURNED_AWAY_KEY;
use protocol::grpc::v1::{DescribeListenerRequest, ListTopicsRequest};
use tonic::Code;
use transport::{ConnectFailure, TlsFailure};

use super::{CONNECT_TIMEOUT, ClientConfig, ConnectionArgs, bootstrap, login::is_unsupported, response_of};

impl ConnectionArgs {
    /// Fails if a broker rejects the credentials. Other errors may be transient and are left to the caller's client.
    pub(crate) fn check_login(&self) -> anyhow::Result<()> {
        // Any principal may send this request, and the response is filtered, so no denial is written to the audit log.
        let requested = self.run(async |mut admin| Ok(admin.list_topics(ListTopicsRequest::default()).await));
        match requested {
            Ok(Err(status)) if status.code() == Code::Unauthenticated => response_of(Err(status)),
            _ => Ok(()),
        }
    }
}

/// Why a Kafka client gets no response from a broker.
pub(crate) enum ConnectionProblem {
    /// The broker may be starting, or the name may soon lead to another cluster.
    Unreachable(ConnectFailure),
    /// No retry can succeed with the client's settings.
    Misconfigured(String),
}

/// Connects and logs in as a Kafka client with `config` would. Without the client's settings, it only connects. `None`
/// means that no problem is known.
pub(crate) async fn diagnose(config: Option<&ClientConfig>, address: &str) -> Option<ConnectionProblem> {
    let settings = config.cloned().unwrap_or_default();
    let connected = tokio::time::timeout(CONNECT_TIMEOUT, bootstrap::connect(&settings, address)).await;
    let problem = match connected.unwrap_or(Err(ConnectFailure::TimedOut)) {
        Ok(_) if config.is_none() => return None,
        Ok(mut admin) => match admin.describe_listener(DescribeListenerRequest {}).await {
            Ok(response) if response.get_ref().turns_clients_away => {
                let why = format!("it turns Kafka clients away, because {TURNED_AWAY_KEY} is set");
                return Some(ConnectionProblem::Unreachable(ConnectFailure::Other(why)));
            }
            Ok(response) => {
                let offered = response.into_inner().sasl_mechanisms;
                let wanted = settings.security.mechanism?.name();
                if offered.iter().any(|name| name == wanted) {
                    return None;
                } else if offered.is_empty() {
                    "the port has no SASL: correct security.protocol".to_owned()
                } else {
                    format!("the port accepts {}; you asked for {wanted}", offered.join(", "))
                }
            }
            Err(status) if status.code() == Code::Unauthenticated || is_unsupported(&status) => {
                status.message().to_owned()
            }
            Err(_) => return None,
        },
        Err(failure) => match failure {
            ConnectFailure::Unresolved
            | ConnectFailure::SlowLookup
            | ConnectFailure::Refused
            | ConnectFailure::TimedOut
            | ConnectFailure::Other(_) => {
                return Some(ConnectionProblem::Unreachable(failure));
            }
            ConnectFailure::RequiresTls | ConnectFailure::LacksTls => {
                format!("{failure}: correct security.protocol")
            }
            ConnectFailure::Closed
            | ConnectFailure::OtherService
            | ConnectFailure::Tls(TlsFailure::Other(_)) => return None,
            ConnectFailure::Tls(_) => format!("{failure}: check the ssl.* settings"),
        },
    };
    config.map(|_| ConnectionProblem::Misconfigured(problem))
}
