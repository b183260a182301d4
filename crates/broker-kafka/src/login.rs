//! SASL authentication on a Kafka connection (KIP-12, 152, 368).
//!
//! An unauthenticated client is limited to one small request at a time and an overall timeout, so it uses few
//! resources.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use kafka_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, HeaderVersion, StrBytes};
use protocol::ApiKey;
use protocol::ErrorCode;
use security::sasl::{
    ApiVersionsSupport, CredentialLookupRequest, LoginAction, LoginFailureReason, LoginRequest,
    LoginStateMachine, SaslFraming, SaslMechanism, SaslSettings, TokenError,
};
use security::{LoginMechanism, Principal};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

use super::EncodedResponse;
use super::dispatch::{self, FatalRequestError, RequestOrUnsupportedApiVersions, ValidatedRequestFrame};
use super::frame::{FrameError, FrameSizeLimits};
use super::frames::FrameReader;
use super::handlers::api_versions;
use super::request::{EncodeError, encode};
use broker::clients::caller::{CallerIdentity, ClientConnection};
use broker::control_plane::session::PasswordLogin;
use broker::metric_names;
use broker_api::auth::{CredentialVerifier, RevocableLogin, Revocation};

/// The timeout for a whole SASL exchange. `connections.max.idle.ms` applies instead if it is shorter.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The only reason given to a rejected client. More detail would help an attacker guess credentials.
const REJECTED: &str = "Authentication failed: the credentials are not valid.";

/// Why authentication did not complete.
#[derive(Debug, thiserror::Error)]
pub(super) enum SaslLoginError {
    /// The client disconnected.
    #[error("the client disconnected before it had authenticated")]
    Disconnected,
    /// ApiVersions named another cluster or node.
    #[error("the client expected another cluster or node at this address")]
    WrongNode,
    /// The cluster turns clients away, so the login has not begun. Another call continues with the same request.
    #[error("the cluster turns clients away")]
    TurnedAway,
    /// The client failed to authenticate.
    #[error("login refused: {0}")]
    Rejected(#[from] LoginFailureReason),
    /// The broker lacks the keys to check the client's token.
    #[error(transparent)]
    Unverifiable(TokenError),
    /// The exchange timed out.
    #[error("the client did not authenticate within {0:?}")]
    TimedOut(Duration),
    /// The client sent an invalid frame.
    #[error(transparent)]
    Frame(FrameError),
    /// The client sent an invalid request.
    #[error(transparent)]
    Request(#[from] FatalRequestError),
    /// The connection broke.
    #[error("the connection failed during authentication: {0}")]
    ConnectionFailed(#[from] std::io::Error),
}

impl From<FrameError> for SaslLoginError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => Self::ConnectionFailed(error),
            invalid => Self::Frame(invalid),
        }
    }
}

/// Runs a connection's initial authentication and any re-authentication.
#[derive(Debug)]
pub(super) struct SaslAuthenticator {
    login: LoginStateMachine,
    verifier: Arc<CredentialVerifier>,
    /// The client's address.
    address: IpAddr,
    /// The request size limit after authentication.
    request_max_bytes: usize,
    idle: Duration,
    /// The id of the delegation token whose SCRAM proof is awaited, and the time of its lookup.
    challenged_token: Option<(String, std::time::Instant)>,
    basis: LoginBasis,
    /// The request that ended the last call with [`SaslLoginError::TurnedAway`].
    unanswered: Option<Bytes>,
}

/// The part of the cluster's metadata against which the latest login was checked.
#[derive(Debug)]
enum LoginBasis {
    /// The login uses an OAuth token, Kerberos, or a password in the listener's file.
    None,
    /// The user's password as it was before the check. It has no value if the user did not exist then.
    Password(Option<PasswordLogin>),
    DelegationToken(String),
}

/// A message received during authentication.
#[derive(Debug)]
enum LoginMessage {
    /// ApiVersions, in a version that is served.
    Versions(ValidatedRequestFrame),
    /// ApiVersions, in an unsupported version.
    UnknownVersions { correlation_id: i32 },
    /// SaslHandshake.
    Handshake {
        reply: ResponseHeaderFields,
        mechanism: StrBytes,
    },
    /// SaslAuthenticate.
    Authenticate {
        reply: ResponseHeaderFields,
        token: Bytes,
    },
    /// A raw SASL token without a Kafka request header.
    Bare(Bytes),
    /// Any other request.
    Other,
}

/// The request's header fields that are needed to encode its response.
#[derive(Clone, Copy, Debug)]
struct ResponseHeaderFields {
    version: i16,
    correlation_id: i32,
}

impl SaslAuthenticator {
    pub(super) fn new(
        verifier: Arc<CredentialVerifier>,
        address: IpAddr,
        request_max_bytes: usize,
        idle: Duration,
    ) -> Self {
        Self {
            login: LoginStateMachine::new(Arc::clone(verifier.settings())),
            verifier,
            address,
            request_max_bytes,
            idle,
            challenged_token: None,
            basis: LoginBasis::None,
            unanswered: None,
        }
    }

    /// Whether the SASL session has expired, so that the client must re-authenticate before any other request.
    pub(super) fn is_expired(&self) -> bool {
        let now = std::time::Instant::now();
        self.login
            .session()
            .is_some_and(|session| session.is_expired(now))
    }

    /// Returns a future that completes when the login that has just succeeded must end.
    pub(super) fn revocation(&self) -> BoxFuture<'static, Revocation> {
        let login = match &self.basis {
            LoginBasis::None => return std::future::pending().boxed(),
            LoginBasis::Password(Some(login)) if !login.is_outdated() => {
                RevocableLogin::Password(login.clone())
            }
            // A client that delays its proof gets no grace period. A closed connection, unlike a rejected login, is retried.
            LoginBasis::Password(_) => return std::future::ready(Revocation::PasswordChanged).boxed(),
            LoginBasis::DelegationToken(id) => RevocableLogin::DelegationToken(id.clone()),
        };
        let verifier = Arc::clone(&self.verifier);
        async move { verifier.until_revoked(login).await }.boxed()
    }

    /// Gives `client` the identity of the latest login.
    pub(super) fn identify(&self, client: &mut ClientConnection) {
        if let Some(session) = self.login.session() {
            client.identity = CallerIdentity::Client(session.principal.clone());
            client.group_source.clone_from(&session.group_source);
            client.mechanism = Some(if session.is_delegated {
                LoginMechanism::DelegationToken
            } else {
                LoginMechanism::Sasl(session.mechanism())
            });
        }
    }

    /// Whether this request starts re-authentication. Otherwise it is handled as a normal request.
    pub(super) fn starts_reauthentication(&mut self, request: &RequestOrUnsupportedApiVersions) -> bool {
        request.is(ApiKey::SaslHandshake) && self.login.try_begin_reauthentication(std::time::Instant::now())
    }

    /// Runs the SASL exchange and returns the principal. `first` is a request that was already read, and `versions`
    /// handles ApiVersions. The exchange ends without a response at a frame that `admits` refuses.
    pub(super) async fn log_in<S, V>(
        &mut self,
        first: Option<ValidatedRequestFrame>,
        frames: &mut FrameReader<S>,
        versions: impl Fn(ValidatedRequestFrame) -> V,
        admits: impl FnMut(&[u8]) -> bool,
    ) -> Result<Principal, SaslLoginError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        V: Future<Output = Result<Option<EncodedResponse>, FatalRequestError>>,
    {
        let timeout = TIMEOUT.min(self.idle);
        let run_exchange = self.run_exchange(first, frames, versions, admits);
        let exchange_result = timeout_at(Instant::now() + timeout, run_exchange).await;
        let exchange_result = exchange_result.unwrap_or(Err(SaslLoginError::TimedOut(timeout)));
        let outcome = match &exchange_result {
            Ok(_) => "succeeded",
            Err(SaslLoginError::TurnedAway) => return exchange_result,
            Err(
                SaslLoginError::Disconnected
                | SaslLoginError::ConnectionFailed(_)
                | SaslLoginError::WrongNode,
            ) => "abandoned",
            Err(SaslLoginError::Unverifiable(_)) => "unverifiable",
            Err(_) => "failed",
        };
        metrics::counter!(metric_names::LOGINS, "outcome" => outcome).increment(1);
        frames.expect(FrameSizeLimits::requests(self.request_max_bytes));
        exchange_result
    }

    async fn run_exchange<S, V>(
        &mut self,
        first: Option<ValidatedRequestFrame>,
        frames: &mut FrameReader<S>,
        versions: impl Fn(ValidatedRequestFrame) -> V,
        mut admits: impl FnMut(&[u8]) -> bool,
    ) -> Result<Principal, SaslLoginError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
        V: Future<Output = Result<Option<EncodedResponse>, FatalRequestError>>,
    {
        let largest = self.verifier.settings().max_receive_bytes;
        let mut read = match self.unanswered.take() {
            Some(frame) => Some(LoginMessage::frame(frame, self.login.framing())?),
            None => first.map(LoginMessage::request).transpose()?,
        };
        let mut has_handshake = false;
        loop {
            let received = match read.take() {
                Some(received) => received,
                None => {
                    let framing = self.login.framing();
                    frames.expect(match framing {
                        SaslFraming::Requests => FrameSizeLimits::logins(largest),
                        SaslFraming::Bare => FrameSizeLimits::tokens(largest),
                    });
                    let frame = frames.next().await.ok_or(SaslLoginError::Disconnected)??.bytes;
                    metrics::counter!(metric_names::BYTES_IN).increment(frame.len() as u64 + 4);
                    if !admits(&frame) {
                        self.unanswered = Some(frame);
                        return Err(SaslLoginError::TurnedAway);
                    }
                    LoginMessage::frame(frame, framing)?
                }
            };
            let step = self.step(received.message()).await;
            // Clients give up after an authentication error, but retry after a closed connection.
            if let Err(LoginFailureReason::Token(why @ TokenError::Unverifiable(_))) = step {
                return Err(SaslLoginError::Unverifiable(why));
            }
            if step.is_err() {
                self.verifier.delay_rejection(self.address).await;
            }
            let is_bare = matches!(received, LoginMessage::Bare(_));
            has_handshake |= matches!(received, LoginMessage::Handshake { .. });
            let response = match (received, &step) {
                (LoginMessage::Versions(checked), Ok(_)) => versions(checked).await?,
                // Before the handshake, Kafka closes the connection without a response.
                (LoginMessage::Versions(_), Err(_)) if !has_handshake => None,
                (received, step) => received
                    .response(self.verifier.settings(), step)
                    .map_err(FatalRequestError::from)?,
            };
            // Without SaslAuthenticate, a GSSAPI client expects nothing after its last token.
            let is_silent = is_bare
                && matches!(step, Ok(LoginAction::Done { .. }))
                && self
                    .login
                    .session()
                    .is_some_and(|session| session.mechanism() == SaslMechanism::Gssapi);
            if let Some(response) = response.filter(|_| !is_silent) {
                for mut chunk in response.chunks {
                    metrics::counter!(metric_names::BYTES_OUT).increment(chunk.len() as u64);
                    frames.stream().write_all_buf(&mut chunk).await?;
                }
                frames.stream().flush().await?;
                if response.close {
                    frames.stream().shutdown().await?;
                    return Err(SaslLoginError::WrongNode);
                }
            }
            match step {
                Ok(LoginAction::Done { principal, .. }) => return Ok(principal),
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
    async fn step(&mut self, message: LoginRequest<'_>) -> Result<LoginAction, LoginFailureReason> {
        if let Some((id, looked_up)) = self.challenged_token.take() {
            return self.finish_token_login(message, &id, looked_up);
        }
        let mut step = self.login.on_message(message, std::time::Instant::now())?;
        while let LoginAction::LookUp(lookup) = step {
            let password_of = |user| LoginBasis::Password(self.verifier.images().watch_password(user));
            self.basis = match &lookup {
                CredentialLookupRequest::DelegationToken { id, .. } => {
                    self.challenged_token = Some((id.clone(), std::time::Instant::now()));
                    LoginBasis::DelegationToken(id.clone())
                }
                CredentialLookupRequest::Credential { user, .. } => password_of(user),
                CredentialLookupRequest::Password { user, .. }
                    if self
                        .verifier
                        .settings()
                        .checks_cluster_users(SaslMechanism::Plain) =>
                {
                    password_of(user)
                }
                _ => LoginBasis::None,
            };
            let finding = self.verifier.resolve_lookup(lookup).await;
            step = self.login.learn(finding, std::time::Instant::now())?;
        }
        Ok(step)
    }

    /// Handles the SCRAM proof for a delegation token. A client can delay its proof, so the token is checked again, and
    /// the session's lifetime counts from the lookup that computed it.
    fn finish_token_login(
        &mut self,
        message: LoginRequest<'_>,
        id: &str,
        looked_up: std::time::Instant,
    ) -> Result<LoginAction, LoginFailureReason> {
        self.verifier
            .valid_delegation_token(id)
            .map_err(LoginFailureReason::DelegationToken)?;
        let mut step = self.login.on_message(message, looked_up)?;
        if let LoginAction::Done {
            lifetime: Some(lifetime),
            ..
        } = &mut step
        {
            // A lifetime of 0 would tell the client that its session never expires.
            *lifetime = lifetime
                .saturating_sub(looked_up.elapsed())
                .max(Duration::from_millis(1));
        }
        Ok(step)
    }
}

impl LoginMessage {
    fn frame(frame: Bytes, framing: SaslFraming) -> Result<Self, FatalRequestError> {
        if framing == SaslFraming::Bare {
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
            RequestOrUnsupportedApiVersions::Request(checked) => Self::request(checked),
            RequestOrUnsupportedApiVersions::UnknownApiVersions { correlation_id } => {
                Ok(Self::UnknownVersions { correlation_id })
            }
        }
    }

    fn request(checked: ValidatedRequestFrame) -> Result<Self, FatalRequestError> {
        let reply = ResponseHeaderFields {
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

    fn message(&self) -> LoginRequest<'_> {
        match self {
            Self::Versions(_) => LoginRequest::Versions(ApiVersionsSupport::Known),
            Self::UnknownVersions { .. } => LoginRequest::Versions(ApiVersionsSupport::Unknown),
            Self::Handshake { reply, mechanism } => LoginRequest::Handshake {
                version: reply.version,
                mechanism,
            },
            Self::Authenticate { token, .. } | Self::Bare(token) => LoginRequest::Token(token),
            Self::Other => LoginRequest::Other,
        }
    }

    /// Encodes the response to this SASL message, or returns `None` if the protocol has no way to respond to it.
    fn response(
        self,
        settings: &SaslSettings,
        step: &Result<LoginAction, LoginFailureReason>,
    ) -> Result<Option<EncodedResponse>, EncodeError> {
        let (token, lifetime) = match step {
            Ok(LoginAction::SendChallenge(message)) => (&message[..], None),
            Ok(LoginAction::Done { last, lifetime, .. }) => (&last[..], *lifetime),
            _ => (&[][..], None),
        };
        match self {
            Self::UnknownVersions { correlation_id } if step.is_ok() => {
                api_versions::unsupported(correlation_id).map(Some)
            }
            // Only a rejected request gets here.
            Self::Versions(checked) => {
                let response = ApiVersionsResponse::default().with_error_code(code(step));
                encode(checked.correlation_id, checked.version, 0, &response).map(Some)
            }
            Self::UnknownVersions { .. } | Self::Other => Ok(None),
            Self::Handshake { reply, .. } => {
                let names = settings.mechanisms.iter().copied().map(SaslMechanism::name);
                let response = SaslHandshakeResponse::default()
                    .with_error_code(code(step))
                    .with_mechanisms(names.map(StrBytes::from_static_str).collect());
                reply.with(&response).map(Some)
            }
            Self::Authenticate { reply, .. } => {
                let response = SaslAuthenticateResponse::default()
                    .with_error_code(code(step))
                    .with_error_message(step.is_err().then(|| StrBytes::from_static_str(REJECTED)))
                    .with_auth_bytes(Bytes::copy_from_slice(token))
                    .with_session_lifetime_ms(lifetime.map_or(0, |lifetime| lifetime.as_millis() as i64));
                reply.with(&response).map(Some)
            }
            Self::Bare(_) if step.is_ok() => {
                let mut bytes = BytesMut::with_capacity(4 + token.len());
                bytes.put_i32(token.len() as i32);
                bytes.put_slice(token);
                Ok(Some(EncodedResponse {
                    chunks: [bytes.freeze()].into(),
                    ..EncodedResponse::default()
                }))
            }
            Self::Bare(_) => Ok(None),
        }
    }
}

impl ResponseHeaderFields {
    fn with<M: kafka_protocol::protocol::Encodable + HeaderVersion>(
        self,
        response: &M,
    ) -> Result<EncodedResponse, EncodeError> {
        encode(
            self.correlation_id,
            self.version,
            M::header_version(self.version),
            response,
        )
    }
}

fn code(step: &Result<LoginAction, LoginFailureReason>) -> i16 {
    let code = match step {
        Ok(_) => return 0,
        Err(LoginFailureReason::Mechanism(_)) => ErrorCode::UnsupportedSaslMechanism,
        Err(LoginFailureReason::UnexpectedRequest(_)) => ErrorCode::IllegalSaslState,
        Err(_) => ErrorCode::SaslAuthenticationFailed,
    };
    code.code()
}

fn decode<M: Decodable>(checked: ValidatedRequestFrame) -> Result<M, FatalRequestError> {
    let ValidatedRequestFrame {
        api, version, body, ..
    } = checked;
    dispatch::decode_as(api.key, version, body)
}
