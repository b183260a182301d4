//! Authenticates the gRPC calls of the command line. With SCRAM, each call has an exchange of its own (RFC 7804), so neither the
//! password nor anything that could be replayed crosses the network.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use anyhow::Context as _;
use base64::{Engine, engine::general_purpose::STANDARD};
use futures::future::BoxFuture;
use security::Secret;
use security::sasl::oidc::TOKEN_REFUSED;
use security::scram::http::{AUTHENTICATION_INFO, AuthHeaderParameters, MECHANISMS};
use security::scram::{ScramClient, ScramMechanism};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderMap, HeaderValue, Request, Response, StatusCode, header};
use tonic::transport::{Channel, Error};
use tonic::{Code, Status};

use super::StoredLogin;

/// The request path for the first SCRAM message. No such gRPC method exists, so a listener without SASL ignores it.
const CHALLENGE_PATH: &str = "/ottla.v1.Login/Challenge";
/// The text that identifies the gRPC status of a call that was not sent because the broker does not offer the client's
/// SASL mechanism.
const UNSUPPORTED: &str = "ottla-unsupported-mechanism";

/// The credentials with which a CLI command authenticates its gRPC calls.
#[derive(Clone, Debug, Default)]
pub(super) enum LoginCredentials {
    #[default]
    None,
    /// A fixed `authorization` header that is sent with every call, and its user unless it has a token.
    Header(HeaderValue, Option<String>),
    Scram(Arc<ScramLogin>),
    /// The login of `ottla login`, whose current token is read for every call.
    Stored(StoredLogin),
}

impl LoginCredentials {
    /// Explains why a broker has refused these credentials. `offered` lists its mechanisms.
    fn refusal(&self, offered: Option<&str>) -> String {
        let accepted = offered.map_or_default(|names| format!(" (the port accepts {names})"));
        let (user, mechanism) = match self {
            Self::None => {
                let takes_tokens = offered.is_some_and(|names| names.contains("OAUTHBEARER"));
                let sign_in = if takes_tokens {
                    "; for single sign-on, run `ottla login` with the same options"
                } else {
                    ""
                };
                return format!(
                    "authentication is required{accepted}, but no login is configured: --command-config needs a file with \
                     security.protocol=SASL_SSL or SASL_PLAINTEXT, sasl.mechanism, sasl.username and sasl.password{sign_in}"
                );
            }
            Self::Header(_, None) => {
                return format!("the login was refused{accepted}: the OAuth token is invalid or has expired");
            }
            Self::Stored(_) => {
                return format!("the stored login was refused{accepted}: run `ottla login` again");
            }
            Self::Header(_, Some(user)) => (user, "PLAIN"),
            Self::Scram(login) => (&login.user, login.mechanism.name()),
        };
        format!(
            "the login of user {user:?} was refused{accepted}: the password is wrong, or there is no such user for {mechanism}"
        )
    }

    /// Replaces a broker's refusal, which is worded for HTTP clients, with [`Self::refusal`].
    fn explain(&self, response: Response<Body>) -> Response<Body> {
        let is_refused = response.status() == StatusCode::UNAUTHORIZED
            || response.headers().contains_key(header::WWW_AUTHENTICATE)
            || response.headers().contains_key(MECHANISMS);
        let names_cause = Status::from_header_map(response.headers())
            .is_some_and(|status| status.message().starts_with(TOKEN_REFUSED));
        if is_refused && !names_cause {
            Status::unauthenticated(self.refusal(text(response.headers(), MECHANISMS))).into_http()
        } else {
            response
        }
    }
}

#[derive(Debug)]
pub(super) struct ScramLogin {
    pub(super) mechanism: ScramMechanism,
    pub(super) user: String,
    pub(super) password: Secret,
    /// With TLS, the password itself (basic authentication) may be sent to a broker that does not offer the mechanism.
    pub(super) has_tls: bool,
}

/// Builds an `authorization` header value that is marked as sensitive, so that `Debug` does not show it.
fn authorization(text: &str) -> anyhow::Result<HeaderValue> {
    let mut value = HeaderValue::from_str(text)
        .ok()
        .context("the credentials are not a valid HTTP header value")?;
    value.set_sensitive(true);
    Ok(value)
}

pub(super) fn bearer(token: &str) -> anyhow::Result<HeaderValue> {
    authorization(&format!("Bearer {token}"))
}

async fn stored_bearer(login: StoredLogin) -> anyhow::Result<HeaderValue> {
    let (token, _) = tokio::task::spawn_blocking(move || login.access_token()).await??;
    bearer(token.expose())
}

pub(super) fn basic(user: &str, password: &Secret) -> anyhow::Result<HeaderValue> {
    anyhow::ensure!(
        !user.contains(':'),
        "the user name contains a colon, which HTTP Basic authentication does not allow"
    );
    let encoded = STANDARD.encode(format!("{user}:{}", password.expose()));
    authorization(&format!("Basic {encoded}"))
}

/// Whether a call failed because the broker does not offer the client's SASL mechanism.
pub(super) fn is_unsupported(status: &Status) -> bool {
    status.metadata().contains_key(UNSUPPORTED)
}

/// A channel that authenticates each call.
#[derive(Clone, Debug)]
pub(crate) struct AuthenticatedChannel {
    channel: Channel,
    login: LoginCredentials,
    /// Whether the channel has fallen back to HTTP Basic authentication. It then makes no more SCRAM attempts, which
    /// the broker would count as failed logins.
    has_fallen_back: Arc<AtomicBool>,
}

impl Service<Request<Body>> for AuthenticatedChannel {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let response = match &this.login {
                LoginCredentials::None => this.send(request, None).await,
                LoginCredentials::Header(value, _) => this.send(request, Some(value.clone())).await,
                LoginCredentials::Stored(login) => match stored_bearer(login.clone()).await {
                    Ok(value) => this.send(request, Some(value)).await,
                    Err(error) => Ok(Status::unauthenticated(format!("{error:#}")).into_http()),
                },
                LoginCredentials::Scram(login) => {
                    this.send_with_scram(request, login)
                        .await
                        .or_else(|failure| match failure {
                            AuthenticatedCallError::Transport(error) => Err(error),
                            AuthenticatedCallError::Login(status) => Ok(status.into_http()),
                        })
                }
            };
            response.map(|response| this.login.explain(response))
        })
    }
}

#[derive(Debug, thiserror::Error)]
enum AuthenticatedCallError {
    #[error(transparent)]
    Transport(#[from] Error),
    #[error(transparent)]
    Login(#[from] Status),
}

impl AuthenticatedChannel {
    pub(super) fn new(channel: Channel, login: LoginCredentials) -> Self {
        Self {
            channel,
            login,
            has_fallen_back: Arc::default(),
        }
    }

    async fn send(
        &self,
        mut request: Request<Body>,
        authorization: Option<HeaderValue>,
    ) -> Result<Response<Body>, Error> {
        if let Some(value) = authorization {
            request.headers_mut().insert(header::AUTHORIZATION, value);
        }
        let mut channel = self.channel.clone();
        poll_fn(|cx| channel.poll_ready(cx)).await?;
        channel.call(request).await
    }

    async fn send_with_scram(
        &self,
        request: Request<Body>,
        login: &ScramLogin,
    ) -> Result<Response<Body>, AuthenticatedCallError> {
        if self.has_fallen_back.load(Ordering::Relaxed) {
            return self.send_with_password(request, login).await;
        }
        let mechanism = login.mechanism;
        let header = |sid, data| {
            authorization(&AuthHeaderParameters { sid, data }.with_scheme(mechanism)).map_err(failed)
        };
        let nonce = format!("{:032x}", rand::random::<u128>());
        let client = ScramClient::new(mechanism, &login.user, login.password.clone(), &nonce);
        let first = Request::post(CHALLENGE_PATH).header(header::CONTENT_TYPE, "application/grpc");
        let first = first.body(Body::empty()).expect("its parts are constants");
        let response = self.send(first, Some(header(None, client.message())?)).await?;

        let challenge = text(response.headers(), header::WWW_AUTHENTICATE.as_str());
        let challenge =
            challenge.and_then(|text| AuthHeaderParameters::parse(text.strip_prefix(mechanism.name())?));
        let Some(AuthHeaderParameters { sid, data }) = challenge else {
            return self.send_without_challenge(request, login, response).await;
        };
        let proof = client.prove(&data).map_err(failed)?;
        let response = self
            .send(request, Some(header(sid, proof.message().to_vec())?))
            .await?;
        // The schema registry reports errors, such as a wrong password, with an HTTP status.
        let is_error = !response.status().is_success()
            || Status::from_header_map(response.headers()).is_some_and(|status| status.code() != Code::Ok);
        if !is_error {
            let info = text(response.headers(), AUTHENTICATION_INFO).and_then(AuthHeaderParameters::parse);
            proof
                .check(&info.map_or_default(|info| info.data))
                .map_err(failed)?;
        }
        Ok(response)
    }

    /// Continues a gRPC call if the broker did not respond to the first SCRAM message with a challenge, for example
    /// because it has no SASL or does not offer the mechanism.
    async fn send_without_challenge(
        &self,
        request: Request<Body>,
        login: &ScramLogin,
        response: Response<Body>,
    ) -> Result<Response<Body>, AuthenticatedCallError> {
        match Status::from_header_map(response.headers()).map(|status| status.code()) {
            Some(Code::Unauthenticated) => {}
            Some(Code::Unimplemented) => return Ok(self.send(request, None).await?),
            _ => return Ok(response),
        }
        let wanted = login.mechanism.name();
        let why = match (text(response.headers(), MECHANISMS), login.has_tls) {
            (Some(offered), _) if offered.contains(wanted) => return Ok(response),
            (Some(_), true) => {
                self.has_fallen_back.store(true, Ordering::Relaxed);
                return self.send_with_password(request, login).await;
            }
            (Some(offered), false) => format!("the port accepts {offered}; you asked for {wanted}"),
            (None, _) => return Ok(response),
        };
        let mut status = Status::failed_precondition(why);
        status.metadata_mut().insert(UNSUPPORTED, 1.into());
        Err(status.into())
    }

    async fn send_with_password(
        &self,
        request: Request<Body>,
        login: &ScramLogin,
    ) -> Result<Response<Body>, AuthenticatedCallError> {
        let value = basic(&login.user, &login.password).map_err(failed)?;
        Ok(self.send(request, Some(value)).await?)
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

fn failed(error: impl std::fmt::Display) -> Status {
    Status::unauthenticated(format!("the SCRAM login failed ({error})"))
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use protocol::grpc::v1::{ListTopicsRequest, admin_client::AdminClient};
    use tokio::net::TcpListener;
    use tonic::transport::Server;
    use tonic::transport::server::TcpIncoming;
    use transport::Dialer;

    use super::*;

    /// Calls a broker that rejects every login. Returns the status, and whether the broker received the password.
    async fn call(offered: Option<&'static str>, has_tls: bool) -> (Status, bool) {
        let received = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&received);
        let reject = move |headers: HeaderMap| {
            log.lock()
                .expect("no panic")
                .push(headers[header::AUTHORIZATION].clone());
            let mut response = Status::unauthenticated("no").into_http::<axum::body::Body>();
            if let Some(offered) = offered {
                response
                    .headers_mut()
                    .insert(MECHANISMS, HeaderValue::from_static(offered));
            }
            std::future::ready(response)
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let endpoint = Dialer::endpoint(&listener.local_addr().expect("bound").to_string());
        let server = Server::builder().add_routes(axum::Router::new().fallback(reject).into());
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));

        let password = Secret::new("secret");
        let readable = basic("alice", &password).expect("a header");
        let login = LoginCredentials::Scram(Arc::new(ScramLogin {
            mechanism: ScramMechanism::Sha512,
            user: "alice".to_owned(),
            password,
            has_tls,
        }));
        let channel = AuthenticatedChannel::new(endpoint.expect("an address").connect_lazy(), login);
        let result = AdminClient::new(channel)
            .list_topics(ListTopicsRequest::default())
            .await;
        let has_password = received.lock().expect("no panic").contains(&readable);
        (result.expect_err("rejected"), has_password)
    }

    #[tokio::test]
    async fn a_scram_password_is_sent_only_over_tls() {
        for (offered, has_tls, says, sends_password) in [
            (Some("PLAIN"), false, "accepts PLAIN", false),
            (Some("PLAIN"), true, "was refused", true),
            (Some("SCRAM-SHA-512"), true, "was refused", false),
            (None, true, "no", false),
        ] {
            let (status, has_password) = call(offered, has_tls).await;
            assert!(status.message().contains(says), "{status}");
            assert_eq!(is_unsupported(&status), !has_tls);
            assert_eq!(has_password, sends_password, "{offered:?} {has_tls}");
        }
    }
}
