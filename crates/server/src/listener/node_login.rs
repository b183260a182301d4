//! The server side of a node's SASL login. [`transport::node_login`] describes the exchange.

use std::io;
use std::sync::Arc;

use security::Principal;
use security::node::{InterNodeLoginVerifier, NodeSaslMechanism, nonce};
use security::sasl::PlainMessage;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use transport::node_login::{MAGIC, SaslServerResponse, read_message};

use super::peer_policy::InterNodeAccessError;
use super::{InterNodeAccessPolicy, Peer};

/// The error message for a login with wrong credentials. The detailed reason is only logged.
const WRONG_CREDENTIALS: &str = "the user or the password is wrong: check username and password in the listener's \
                                 sasl.jaas.config, and that the user exists";

/// Why a login did not succeed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoginError {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The login failed because the two nodes' SASL configurations do not match.
    #[error("{0}")]
    Mismatch(String),
    #[error("{0}")]
    Credentials(String),
}

/// Runs the server side of another node's SASL login. Returns the principal, or `None` if the listener does not use
/// SASL.
pub(super) async fn accept(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    policy: &InterNodeAccessPolicy,
    peer: &Peer,
) -> Result<Option<Principal>, LoginError> {
    stream.read_exact(&mut [0; MAGIC.len()]).await?;
    let mechanism = read_message(stream).await?;
    let Some(users) = policy.users() else {
        SaslServerResponse::NoSasl.write(stream).await?;
        return Ok(None);
    };
    let known = str::from_utf8(&mechanism)
        .ok()
        .and_then(NodeSaslMechanism::from_name);
    let result = match known {
        _ if policy.lacks_tls(peer) => Err(LoginError::Mismatch(InterNodeAccessError::NoTls.to_string())),
        Some(mechanism) if users.supports(mechanism) => exchange(stream, policy, users, mechanism).await,
        _ => Err(LoginError::Mismatch(format!(
            "{} is not among the listener's sasl.enabled.mechanisms",
            known.map_or("the mechanism", NodeSaslMechanism::name)
        ))),
    };
    let error = match result {
        Ok((user, last)) => {
            SaslServerResponse::Accepted(last).write(stream).await?;
            return Ok(Some(Principal::user(&user)));
        }
        Err(error) => error,
    };
    let reason = match &error {
        LoginError::Io(_) => return Err(error),
        LoginError::Mismatch(reason) => reason.clone(),
        LoginError::Credentials(_) => WRONG_CREDENTIALS.to_owned(),
    };
    policy.delay_failure(users, peer.address.ip()).await;
    // The peer may have given up, and the reason for the failure is more useful than that.
    let _ = SaslServerResponse::Rejected(reason).write(stream).await;
    Err(error)
}

/// Runs the SASL exchange, and returns the authenticated user and the mechanism's final message.
async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    policy: &InterNodeAccessPolicy,
    users: &Arc<InterNodeLoginVerifier>,
    mechanism: NodeSaslMechanism,
) -> Result<(String, Vec<u8>), LoginError> {
    SaslServerResponse::Challenge(Vec::new()).write(stream).await?;
    let message = read_message(stream).await?;
    let users = Arc::clone(users);
    match mechanism {
        NodeSaslMechanism::Plain => {
            let PlainMessage { user, password } =
                PlainMessage::read(&message).map_err(invalid_credentials)?;
            let name = user.clone();
            if users.is_own_password(&user, &password)
                || policy
                    .hash(move |cluster| users.is_password(cluster, &name, &password))
                    .await
            {
                return Ok((user, Vec::new()));
            }
            Err(invalid_credentials(format!(
                "wrong password for user {user:?}, or no such user"
            )))
        }
        NodeSaslMechanism::Scram(mechanism) => {
            let cluster = policy.cluster_users();
            let challenge = move || users.challenge(&cluster, mechanism, &message, &nonce());
            let challenge = tokio::task::spawn_blocking(challenge)
                .await
                .map_err(io::Error::from)?;
            let challenge = challenge.map_err(invalid_credentials)?;
            SaslServerResponse::Challenge(challenge.message().to_vec())
                .write(stream)
                .await?;
            let user = challenge.user().to_owned();
            match challenge.prove(&read_message(stream).await?) {
                Ok(last) => Ok((user, last)),
                Err(error) => Err(invalid_credentials(format!("{error} (user {user:?})"))),
            }
        }
    }
}

fn invalid_credentials(reason: impl std::fmt::Display) -> LoginError {
    LoginError::Credentials(reason.to_string())
}
