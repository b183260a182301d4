//! SASL authentication on a Kafka connection (KIP-12, 152, 368).
//!
//! An unauthenticated client is limited to one small request at a time and an overall timeout, so it uses few
//! resources.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::StreamExt;
use kafka_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, StrBytes};
use protocol::ErrorCode;
use security::Principal;
use security::sasl::{Framing, Login, Mechanism, Message, Reason, SaslSettings, Step, VersionsAsked};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

use super::Answer;
use super::dispatch::{self, Checked, Classified, Refused};
use super::frame::Bounds;
use super::frames::Frames;
use super::handlers::api_versions;
use super::request::{EncodeError, encode};
use crate::api::auth::Verifier;
use crate::metric_names;

/// The timeout for a whole SASL exchange. `connections.max.idle.ms` applies instead if it is shorter.
const PATIENCE: Duration = Duration::from_secs(30);

/// The only reason given to a rejected client. More detail would help an attacker guess credentials.
const REFUSED: &str = "Authentication failed: the credentials are not valid.";

/// Why authentication did not complete.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotLoggedIn {
    /// The client disconnected.
    #[error("the client left before it had logged in")]
    Left,
    /// The client failed to authenticate.
    #[error("login refused: {0}")]
    Refused(#[from] Reason),
    /// The exchange timed out.
    #[error("the client had not logged in after {0:?}")]
    Late(Duration),
    /// The client sent an invalid frame.
    #[error(transparent)]
    Frame(#[from] super::frame::FrameError),
    /// The client sent an invalid request.
    #[error(transparent)]
    Request(#[from] Refused),
    /// The connection broke.
    #[error("the connection broke during the login: {0}")]
    Broke(#[from] std::io::Error),
}

/// Runs a connection's initial authentication and any re-authentication.
#[derive(Debug)]
pub(super) struct SaslAuthenticator {
    login: Login,
    verifier: Arc<Verifier>,
    /// The client's address.
    address: IpAddr,
    /// The request size limit after authentication.
    request_max_bytes: usize,
    idle: Duration,
}

/// A message received during authentication.
#[derive(Debug)]
enum LoginMessage {
    /// ApiVersions, in a version that is served.
    Versions(Checked),
    /// ApiVersions, in an unsupported version.
    UnknownVersions { correlation_id: i32 },
    /// SaslHandshake.
    Handshake { reply: ReplyTo, mechanism: StrBytes },
    /// SaslAuthenticate.
    Authenticate { reply: ReplyTo, token: Bytes },
    /// A raw SASL token without a Kafka request header.
    Bare(Bytes),
    /// Any other request.
    Other,
}

/// The header fields needed to encode a response.
#[derive(Clone, Copy, Debug)]
struct ReplyTo {
    version: i16,
    correlation_id: i32,
}

impl SaslAuthenticator {
    pub(super) fn new(
        verifier: Arc<Verifier>,
        address: IpAddr,
        request_max_bytes: usize,
        idle: Duration,
    ) -> Self {
        Self {
            login: Login::new(Arc::clone(verifier.settings())),
            verifier,
            address,
            request_max_bytes,
            idle,
        }
    }

    /// Whether the client has to log in again before anything else.
    pub(super) fn is_expired(&self) -> bool {
        let now = std::time::Instant::now();
        self.login
            .session()
            .is_some_and(|session| session.is_expired(now))
    }

    /// Whether this request starts re-authentication. Otherwise it is handled as a normal request.
    pub(super) fn begins_again(&mut self, request: &Classified) -> bool {
        request.is(ApiKey::SaslHandshake) && self.login.may_begin_again(std::time::Instant::now())
    }

    /// Runs the SASL exchange and returns the principal. `first` is a request that was already read, and `versions`
    /// handles ApiVersions.
    pub(super) async fn log_in<S, V>(
        &mut self,
        first: Option<Checked>,
        frames: &mut Frames<S>,
        versions: impl Fn(Checked) -> V,
    ) -> Result<Principal, NotLoggedIn>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        V: Future<Output = Result<Option<Answer>, Refused>>,
    {
        let patience = PATIENCE.min(self.idle);
        let talk = self.talk(first, frames, versions);
        let talked = timeout_at(Instant::now() + patience, talk).await;
        let talked = talked.unwrap_or(Err(NotLoggedIn::Late(patience)));
        let outcome = match &talked {
            Ok(_) => "succeeded",
            Err(NotLoggedIn::Left | NotLoggedIn::Broke(_)) => "abandoned",
            Err(_) => "failed",
        };
        metrics::counter!(metric_names::LOGINS, "outcome" => outcome).increment(1);
        frames.expect(Bounds::requests(self.request_max_bytes));
        talked
    }

    async fn talk<S, V>(
        &mut self,
        first: Option<Checked>,
        frames: &mut Frames<S>,
        versions: impl Fn(Checked) -> V,
    ) -> Result<Principal, NotLoggedIn>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        V: Future<Output = Result<Option<Answer>, Refused>>,
    {
        let largest = self.verifier.settings().max_receive_bytes;
        let mut read = first.map(LoginMessage::request).transpose()?;
        loop {
            let heard = match read.take() {
                Some(heard) => heard,
                None => {
                    let framing = self.login.framing();
                    frames.expect(match framing {
                        Framing::Requests => Bounds::logins(largest),
                        Framing::Bare => Bounds::tokens(largest),
                    });
                    let frame = frames.next().await.ok_or(NotLoggedIn::Left)??.bytes;
                    metrics::counter!(metric_names::BYTES_IN).increment(frame.len() as u64 + 4);
                    LoginMessage::frame(frame, framing)?
                }
            };
            let step = self.step(heard.message()).await;
            if step.is_err() {
                self.verifier.delay_refusal(self.address).await;
            }
            let answer = match (heard, &step) {
                (LoginMessage::Versions(checked), Ok(_)) => versions(checked).await?,
                (heard, step) => heard
                    .answer(self.verifier.settings(), step)
                    .map_err(Refused::from)?,
            };
            if let Some(answer) = answer {
                for mut chunk in answer.chunks {
                    metrics::counter!(metric_names::BYTES_OUT).increment(chunk.len() as u64);
                    frames.stream().write_all_buf(&mut chunk).await?;
                }
                frames.stream().flush().await?;
            }
            match step {
                Ok(Step::Done { principal, .. }) => return Ok(principal),
                Ok(_) => {}
                Err(reason) => {
                    // Shut down cleanly so that the client receives the error before the connection closes.
                    frames.stream().shutdown().await?;
                    return Err(reason.into());
                }
            }
        }
    }

    /// Advances the SASL state machine, resolving any credential lookups that it requests.
    async fn step(&mut self, message: Message<'_>) -> Result<Step, Reason> {
        let mut step = self.login.hear(message, std::time::Instant::now())?;
        while let Step::Ask(question) = step {
            let finding = self.verifier.find_out(question).await;
            step = self.login.learn(finding, std::time::Instant::now())?;
        }
        Ok(step)
    }
}

impl LoginMessage {
    fn frame(frame: Bytes, framing: Framing) -> Result<Self, Refused> {
        if framing == Framing::Bare {
            return Ok(Self::Bare(frame));
        }
        // Other requests get no response, so only their API key is parsed.
        let key = frame.first_chunk::<2>().map(|key| i16::from_be_bytes(*key));
        let known = [
            ApiKey::ApiVersions,
            ApiKey::SaslHandshake,
            ApiKey::SaslAuthenticate,
        ];
        if !known.into_iter().any(|known| key == Some(known as i16)) {
            return Ok(Self::Other);
        }
        match dispatch::classify(&frame)? {
            Classified::Request(checked) => Self::request(checked),
            Classified::UnknownApiVersions { correlation_id } => Ok(Self::UnknownVersions { correlation_id }),
        }
    }

    fn request(checked: Checked) -> Result<Self, Refused> {
        let reply = ReplyTo {
            version: checked.version,
            correlation_id: checked.correlation_id,
        };
        Ok(match checked.api.key {
            ApiKey::ApiVersions => Self::Versions(checked),
            ApiKey::SaslHandshake => {
                let SaslHandshakeRequest { mechanism, .. } = decode(checked)?;
                Self::Handshake { reply, mechanism }
            }
            ApiKey::SaslAuthenticate => {
                let SaslAuthenticateRequest { auth_bytes, .. } = decode(checked)?;
                Self::Authenticate {
                    reply,
                    token: auth_bytes,
                }
            }
            _ => Self::Other,
        })
    }

    fn message(&self) -> Message<'_> {
        match self {
            Self::Versions(_) => Message::Versions(VersionsAsked::Known),
            Self::UnknownVersions { .. } => Message::Versions(VersionsAsked::Unknown),
            Self::Handshake { reply, mechanism } => Message::Handshake {
                version: reply.version,
                mechanism,
            },
            Self::Authenticate { token, .. } | Self::Bare(token) => Message::Token(token),
            Self::Other => Message::Other,
        }
    }

    /// The response to this message, or `None` if the protocol has no way to respond.
    fn answer(
        self,
        settings: &SaslSettings,
        step: &Result<Step, Reason>,
    ) -> Result<Option<Answer>, EncodeError> {
        let (token, lifetime) = match step {
            Ok(Step::Say(message)) => (&message[..], None),
            Ok(Step::Done { last, lifetime, .. }) => (&last[..], *lifetime),
            _ => (&[][..], None),
        };
        match self {
            Self::UnknownVersions { correlation_id } if step.is_ok() => {
                api_versions::unsupported(correlation_id).map(Some)
            }
            Self::Versions(_) | Self::UnknownVersions { .. } | Self::Other => Ok(None),
            Self::Handshake { reply, .. } => {
                let names = settings.mechanisms.iter().copied().map(Mechanism::name);
                let response = SaslHandshakeResponse::default()
                    .with_error_code(code(step))
                    .with_mechanisms(names.map(StrBytes::from_static_str).collect());
                reply.with(&response).map(Some)
            }
            Self::Authenticate { reply, .. } => {
                let response = SaslAuthenticateResponse::default()
                    .with_error_code(code(step))
                    .with_error_message(step.is_err().then(|| StrBytes::from_static_str(REFUSED)))
                    .with_auth_bytes(Bytes::copy_from_slice(token))
                    .with_session_lifetime_ms(lifetime.map_or(0, |lifetime| lifetime.as_millis() as i64));
                reply.with(&response).map(Some)
            }
            Self::Bare(_) if step.is_ok() => {
                let mut bytes = BytesMut::with_capacity(4 + token.len());
                bytes.put_i32(token.len() as i32);
                bytes.put_slice(token);
                Ok(Some(Answer {
                    chunks: vec![bytes.freeze()],
                    ..Answer::default()
                }))
            }
            Self::Bare(_) => Ok(None),
        }
    }
}

impl ReplyTo {
    fn with<M: kafka_protocol::protocol::Encodable + HeaderVersion>(
        self,
        response: &M,
    ) -> Result<Answer, EncodeError> {
        encode(
            self.correlation_id,
            self.version,
            M::header_version(self.version),
            response,
        )
    }
}

fn code(step: &Result<Step, Reason>) -> i16 {
    let code = match step {
        Ok(_) => return 0,
        Err(Reason::Mechanism(_)) => ErrorCode::UnsupportedSaslMechanism,
        Err(Reason::OutOfTurn(_)) => ErrorCode::IllegalSaslState,
        Err(_) => ErrorCode::SaslAuthenticationFailed,
    };
    code.code()
}

fn decode<M: Decodable>(checked: Checked) -> Result<M, Refused> {
    let Checked {
        api, version, body, ..
    } = checked;
    dispatch::decode_as(api.key, version, body)
}
