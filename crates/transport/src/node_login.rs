//! The SASL exchange with which a node authenticates a connection before HTTP/2 begins.
//!
//! The client sends [`MAGIC`] and the mechanism's name. The server then sends a [`SaslServerResponse`] for each message, starting with
//! an empty challenge. A message is a big-endian 16-bit length and that many bytes; a reply has a status byte first. The
//! framing does not depend on the mechanism or on its number of round trips.

use std::io;

use security::node::{InterNodeSaslCredentials, NodeSaslMechanism, nonce};
use security::scram::ScramClient;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The first bytes of a node login. They cannot be mistaken for a Kafka request, because as its length prefix they
/// would exceed a gigabyte.
pub const MAGIC: &[u8; 4] = b"OTLA";

/// The server's response to one message of the SASL login between cluster nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SaslServerResponse {
    /// The exchange continues with this challenge.
    Challenge(Vec<u8>),
    /// The login succeeded, with the mechanism's final message.
    Accepted(Vec<u8>),
    /// The login failed, and the server closes the connection.
    Rejected(String),
    /// The listener does not use SASL. HTTP/2 may begin.
    NoSasl,
}

impl SaslServerResponse {
    /// Sends this reply.
    pub async fn write(&self, stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let (status, message): (u8, &[u8]) = match self {
            Self::Challenge(message) => (0, message),
            Self::Accepted(message) => (1, message),
            Self::Rejected(reason) => (2, reason.as_bytes()),
            Self::NoSasl => (3, &[]),
        };
        write_message(stream, &[status], message).await
    }

    /// Receives a reply.
    pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        Ok(match stream.read_u8().await? {
            0 => Self::Challenge(read_message(stream).await?),
            1 => Self::Accepted(read_message(stream).await?),
            2 => {
                let reason = read_message(stream).await?;
                Self::Rejected(String::from_utf8_lossy(&reason).replace(char::is_control, " "))
            }
            3 => read_message(stream).await.map(|_| Self::NoSasl)?,
            _ => return Err(failed("the port does not support Ottla's inter-node SASL login")),
        })
    }
}

/// Receives one message.
pub async fn read_message(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    // The buffer grows with the bytes that arrive, not with the length that an unauthenticated peer claims.
    let mut message = Vec::new();
    stream.take(length.into()).read_to_end(&mut message).await?;
    if message.len() < length.into() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(message)
}

async fn write_message(
    stream: &mut (impl AsyncWrite + Unpin),
    prefix: &[u8],
    message: &[u8],
) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(|_| failed("a SASL message exceeds 64 KiB"))?;
    stream
        .write_all(&[prefix, &length.to_be_bytes(), message].concat())
        .await?;
    stream.flush().await
}

/// Performs the client side of the SASL login between cluster nodes. If `is_optional` is set, a listener without SASL
/// is accepted too.
pub(crate) async fn log_in(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    login: &InterNodeSaslCredentials,
    is_optional: bool,
) -> io::Result<()> {
    write_message(stream, MAGIC, login.mechanism.name().as_bytes()).await?;
    match SaslServerResponse::read(stream).await? {
        SaslServerResponse::Challenge(_) => {}
        SaslServerResponse::NoSasl if is_optional => return Ok(()),
        other => return Err(unexpected(other)),
    }
    let mut exchange = async |message: &[u8]| {
        write_message(stream, &[], message).await?;
        SaslServerResponse::read(stream).await
    };
    match login.mechanism {
        NodeSaslMechanism::Plain => {
            let message = format!("\0{}\0{}", login.user, login.password.expose());
            match exchange(message.as_bytes()).await? {
                SaslServerResponse::Accepted(_) => Ok(()),
                other => Err(unexpected(other)),
            }
        }
        NodeSaslMechanism::Scram(mechanism) => {
            let client = ScramClient::new(mechanism, &login.user, login.password.clone(), &nonce());
            let challenge = match exchange(&client.message()).await? {
                SaslServerResponse::Challenge(challenge) => challenge,
                other => return Err(unexpected(other)),
            };
            let proof = tokio::task::spawn_blocking(move || client.prove(&challenge));
            let proof = proof.await?.map_err(failed)?;
            match exchange(proof.message()).await? {
                SaslServerResponse::Accepted(signature) => proof.check(&signature).map_err(failed),
                other => Err(unexpected(other)),
            }
        }
    }
}

fn unexpected(reply: SaslServerResponse) -> io::Error {
    match reply {
        SaslServerResponse::Rejected(reason) => failed(reason),
        SaslServerResponse::NoSasl => failed(
            "the listener does not use SASL: give it the same protocol in listener.security.protocol.map on all nodes",
        ),
        SaslServerResponse::Challenge(_) | SaslServerResponse::Accepted(_) => {
            failed("the other node sent a response that is not valid for the SASL mechanism")
        }
    }
}

fn failed(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::PermissionDenied,
        format!("the SASL login failed: {reason}"),
    )
}

#[cfg(test)]
mod tests {
    use security::Secret;
    use security::scram::ScramMechanism;
    use tokio::io::duplex;

    use super::*;

    /// Logs in to a server that sends `replies`. Returns the result and all that the client sent.
    async fn attempt(
        mechanism: NodeSaslMechanism,
        replies: &[SaslServerResponse],
        is_optional: bool,
    ) -> (io::Result<()>, String) {
        let (mut client, mut server) = duplex(4096);
        for reply in replies {
            reply.write(&mut server).await.unwrap();
        }
        server.shutdown().await.unwrap();
        let login = InterNodeSaslCredentials {
            mechanism,
            user: "node".to_owned(),
            password: Secret::new("MARKER"),
            previous_password: None,
            is_generated: false,
        };
        let result = log_in(&mut client, &login, is_optional).await;
        drop(client);
        let mut sent = Vec::new();
        server.read_to_end(&mut sent).await.unwrap();
        (result, String::from_utf8_lossy(&sent).into_owned())
    }

    #[tokio::test]
    async fn a_listener_without_sasl_gets_no_password() {
        for is_optional in [false, true] {
            let (result, sent) = attempt(
                NodeSaslMechanism::Plain,
                &[SaslServerResponse::NoSasl],
                is_optional,
            )
            .await;
            assert_eq!(result.is_ok(), is_optional);
            assert_eq!(sent, "OTLA\0\x05PLAIN");
        }
    }

    #[tokio::test]
    async fn scram_rejects_a_server_that_skips_its_proof() {
        let replies = [
            SaslServerResponse::Challenge(Vec::new()),
            SaslServerResponse::Accepted(Vec::new()),
        ];
        let (result, sent) = attempt(NodeSaslMechanism::Scram(ScramMechanism::Sha512), &replies, false).await;
        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::PermissionDenied);
        assert!(sent.contains("n=node") && !sent.contains("MARKER"), "{sent}");
    }

    #[tokio::test]
    async fn a_truncated_or_foreign_reply_is_an_error() {
        for mut bytes in [&b""[..], b"\0\0", b"\0\0\x05abc", b"HTTP/1.1 400"] {
            assert!(SaslServerResponse::read(&mut bytes).await.is_err());
        }
    }
}
