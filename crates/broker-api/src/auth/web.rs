//! Authentication over HTTP and gRPC: every request to a SASL listener carries credentials (RFC 7617, RFC 6750, RFC
//! 7804).

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use futures::future::OptionFuture;
use parking_lot::Mutex;
use protocol::log_limiter::LogRateLimiter;
use ring::hmac;
use security::sasl::oidc::TOKEN_REFUSED;
use security::sasl::{PasswordCheckResult, SaslMechanism, TokenError};
use security::scram::http::{AUTHENTICATION_INFO, AuthHeaderParameters, MECHANISMS};
use security::scram::{self, ScramChallenge, ScramCredentials, ScramMechanism, ScramServer};
use security::{LoginMechanism, Principal, Secret};
use serde_json::json;
use tonic::Status;

use super::expiry::LoginCredentials;
use super::scram_exchanges::ScramExchanges;
use super::sign_in::{SignInPages, is_public};
use super::stale::unverifiable_login;
use super::verifier::nonce;
use super::{CredentialVerifier, Revocation, interrupt};
use broker::control_plane::session::PasswordLogin;
use broker::metric_names;

/// The paths of health probes, which need no authentication.
const UNAUTHENTICATED_PATHS: [&str; 3] = ["/livez", "/readyz", "/grpc.health.v1.Health/"];
/// The maximum number of verified HTTP Basic passwords that are cached. At this limit, the cache is cleared.
const MAX_CACHED_PASSWORDS: usize = 10_000;
/// The console sends this header with the value `oidc`, so that a 401 does not open the browser's password dialog.
const LOGIN_METHOD: &str = "x-ottla-login";

/// Requires authentication for `router`. Handlers find the caller's [`Principal`] in the request's extensions.
pub fn authenticated(router: Router, verifier: Arc<CredentialVerifier>) -> Router {
    let authenticator = Arc::new(HttpAuthenticator {
        passwords: PasswordCache::new(),
        exchanges: Mutex::new(ScramExchanges::new()),
        log_limiter: LogRateLimiter::new(),
        sign_in: SignInPages::new(verifier.settings()),
        verifier,
    });
    router.layer(from_fn_with_state(authenticator, enter))
}

/// Rejects the requests that a client port cannot serve while the broker is opening its logs: all gRPC calls, and with
/// `requires_login` also the pages that need one. The status is UNAVAILABLE, so that clients try another broker.
pub fn protect_during_startup(router: Router, requires_login: bool) -> Router {
    router.layer(from_fn(move |request: Request, next: Next| async move {
        if !interrupt::is_grpc(request.headers()) && (!requires_login || is_open(&request)) {
            return next.run(request).await;
        }
        let status = Status::unavailable(
            "this broker is still opening its log directories; retry, or use another broker",
        );
        interrupt::rejection(request.headers(), status)
    }))
}

fn is_open(request: &Request) -> bool {
    UNAUTHENTICATED_PATHS
        .iter()
        .any(|open| request.uri().path().starts_with(open))
}

#[derive(Debug)]
struct HttpAuthenticator {
    verifier: Arc<CredentialVerifier>,
    passwords: PasswordCache,
    exchanges: Mutex<ScramExchanges<PendingScramExchange>>,
    log_limiter: LogRateLimiter,
    sign_in: Option<SignInPages>,
}

/// A SCRAM exchange after its first round trip.
#[derive(Debug)]
struct PendingScramExchange {
    mechanism: ScramMechanism,
    challenge: ScramChallenge,
    /// The user's stored SCRAM credential, whose salt and iteration count were sent in the challenge.
    credential: scram::ScramCredential,
}

/// The result of a valid `Authorization` header.
enum AuthorizationHeaderOutcome {
    Login {
        principal: Principal,
        mechanism: LoginMechanism,
        evidence: LoginCredentials,
        /// The SCRAM server proof, which is sent in the `Authentication-Info` header.
        server_proof: Option<AuthHeaderParameters>,
    },
    /// Authentication needs another round trip. The string is the `WWW-Authenticate` challenge to send to the client.
    Challenge(String),
    /// The token may be valid, but the broker lacks the keys to tell. The client should retry.
    Unverifiable(TokenError),
}

async fn enter(
    State(authenticator): State<Arc<HttpAuthenticator>>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    mut request: Request,
    next: Next,
) -> Response {
    if is_open(&request) {
        return next.run(request).await;
    }
    if let Some(pages) = &authenticator.sign_in
        && is_public(request.method(), request.uri().path())
    {
        return pages.serve(request, next).await;
    }
    match authenticator.validate(request.headers()).await {
        Ok(AuthorizationHeaderOutcome::Login {
            principal,
            mechanism,
            evidence,
            server_proof,
        }) => {
            request.extensions_mut().insert(principal);
            request.extensions_mut().insert(mechanism);
            request.extensions_mut().insert(evidence.group_source());
            // A GET changes nothing, and may be a REST consumer that waits for records.
            let reader = evidence.password().filter(|_| request.method() == Method::GET);
            let expired = evidence.expired(Arc::clone(&authenticator.verifier));
            let mut response = tokio::select! {
                biased;
                Some(()) = OptionFuture::from(reader.as_ref().map(PasswordLogin::removed)) => {
                    return unauthenticated(&HeaderMap::new(), "", Some(&Revocation::UserRemoved.to_string()));
                }
                response = interrupt::serve_until(request, next, expired) => response,
            };
            if let Some(proof) = server_proof {
                add_header(&mut response, AUTHENTICATION_INFO, &proof.to_string());
            }
            response
        }
        Ok(AuthorizationHeaderOutcome::Challenge(challenge)) => {
            let mut response = unauthenticated(request.headers(), request.uri().path(), None);
            add_header(&mut response, "www-authenticate", &challenge);
            response
        }
        Ok(AuthorizationHeaderOutcome::Unverifiable(why)) => {
            metrics::counter!(metric_names::LOGINS, "outcome" => "unverifiable").increment(1);
            interrupt::rejection(request.headers(), Status::unavailable(why.to_string()))
        }
        // Each page load asks whether a proxy or the browser supplies a login. That is not a failed login.
        Err(why)
            if authenticator.uses_sign_in(request.headers())
                && !request.headers().contains_key(header::AUTHORIZATION) =>
        {
            authenticator.rejection(request.headers(), request.uri().path(), &why)
        }
        Err(why) => {
            metrics::counter!(metric_names::LOGINS, "outcome" => "failed").increment(1);
            if let Some(turn) = authenticator.log_limiter.may_log() {
                tracing::warn!(
                    path = request.uri().path(),
                    why,
                    "rejected an unauthenticated HTTP request{turn}"
                );
            }
            authenticator.verifier.delay_rejection(address.ip()).await;
            authenticator.rejection(request.headers(), request.uri().path(), &why)
        }
    }
}

impl HttpAuthenticator {
    async fn validate(&self, headers: &HeaderMap) -> Result<AuthorizationHeaderOutcome, String> {
        let authorization = headers.get(header::AUTHORIZATION);
        let authorization = authorization.ok_or("the request has no Authorization header")?;
        let text = authorization
            .to_str()
            .map_err(|_| "the Authorization header is not ASCII")?;
        let (scheme, credentials) = text.split_once(' ').unwrap_or((text, ""));
        let mechanisms = &self.verifier.settings().mechanisms;
        if scheme.eq_ignore_ascii_case("basic") && takes_passwords(mechanisms) {
            return self.basic(credentials.trim()).await;
        }
        if scheme.eq_ignore_ascii_case("bearer") && mechanisms.contains(&SaslMechanism::OAuthBearer) {
            return self.bearer(Secret::new(credentials.trim())).await;
        }
        match mechanisms
            .iter()
            .find(|known| scheme.eq_ignore_ascii_case(known.name()))
        {
            Some(SaslMechanism::Scram(mechanism)) => self.scram(*mechanism, credentials),
            _ => Err(
                "the Authorization scheme is not enabled by the listener's sasl.enabled.mechanisms"
                    .to_owned(),
            ),
        }
    }

    async fn bearer(&self, token: Secret) -> Result<AuthorizationHeaderOutcome, String> {
        let claims = self.verifier.check_token(&token).await;
        if let Err(why @ TokenError::Unverifiable(_)) = claims {
            return Ok(AuthorizationHeaderOutcome::Unverifiable(why));
        }
        // The cause may quote a key id of any length.
        let claims = claims.map_err(|error| format!("{TOKEN_REFUSED}{:.500}", error.to_string()))?;
        Ok(AuthorizationHeaderOutcome::Login {
            principal: Principal::user(&claims.subject),
            mechanism: LoginMechanism::Sasl(SaslMechanism::OAuthBearer),
            evidence: LoginCredentials::Token {
                token,
                checked: tokio::time::Instant::now(),
                valid_for: claims.valid_for,
                group_source: claims.group_source,
            },
            server_proof: None,
        })
    }

    async fn basic(&self, credentials: &str) -> Result<AuthorizationHeaderOutcome, String> {
        let shape = "Basic authorization must be user:password in Base64";
        let text = BASE64.decode(credentials).ok();
        let text = text
            .and_then(|bytes| String::from_utf8(bytes).ok())
            .ok_or(shape)?;
        let (user, password) = text.split_once(':').ok_or(shape)?;
        // PLAIN cannot carry a NUL, and HMAC ignores trailing ones.
        if user.is_empty() || password.is_empty() || text.contains('\0') {
            return Err(shape.to_owned());
        }
        let images = self.verifier.images();
        let (login, users) = (
            images.watch_password(user),
            images.current().scram_credentials.clone(),
        );
        let principal = match self.passwords.find(credentials, &users) {
            Some(principal) => principal,
            None => {
                let check = self
                    .verifier
                    .check_basic_password(user.to_owned(), Secret::new(password));
                if check.await == PasswordCheckResult::Wrong {
                    return Err(format!("wrong password for user {user:?}, or no such user"));
                }
                let principal = Principal::user(user);
                self.passwords.remember(credentials, principal.clone(), &users);
                principal
            }
        };
        Ok(AuthorizationHeaderOutcome::Login {
            principal,
            mechanism: LoginMechanism::Basic,
            // The user may have been created during the check.
            evidence: LoginCredentials::Password(login.or_else(|| images.watch_password(user))),
            server_proof: None,
        })
    }

    fn scram(
        &self,
        mechanism: ScramMechanism,
        parameters: &str,
    ) -> Result<AuthorizationHeaderOutcome, String> {
        let parameters = AuthHeaderParameters::parse(parameters);
        let AuthHeaderParameters { sid, data } =
            parameters.ok_or("SCRAM authorization must be data=BASE64, with at most 2 KiB")?;
        let images = self.verifier.images();
        let Some(sid) = sid else {
            let server = ScramServer::begin(mechanism, &data).map_err(|error| error.to_string())?;
            let credential =
                scram::credential_for(&images.current().scram_credentials, server.user(), mechanism);
            let challenge = server.challenge(credential.clone(), &nonce());
            let data = challenge.message().to_vec();
            let pending = PendingScramExchange {
                mechanism,
                challenge,
                credential,
            };
            let sid = Some(
                self.exchanges
                    .lock()
                    .insert(pending, rand::random(), Instant::now()),
            );
            return Ok(AuthorizationHeaderOutcome::Challenge(
                AuthHeaderParameters { sid, data }.with_scheme(mechanism),
            ));
        };
        let pending = self.exchanges.lock().take(&sid, Instant::now());
        let pending = pending.filter(|pending| pending.mechanism == mechanism);
        let pending = pending.ok_or("the SCRAM exchange is unknown, already used or expired")?;
        let user = pending.challenge.user().to_owned();
        let proof = pending.challenge.prove(&data);
        let data = proof.map_err(|error| format!("{error} (user {user:?})"))?;
        let login = images.watch_password(&user);
        if login.is_none()
            || images.current().scram_credentials.get(&(user.clone(), mechanism)) != Some(&pending.credential)
        {
            return Err(format!(
                "the password of user {user:?} changed during the SCRAM exchange"
            ));
        }
        Ok(AuthorizationHeaderOutcome::Login {
            principal: Principal::user(&user),
            mechanism: LoginMechanism::Sasl(SaslMechanism::Scram(mechanism)),
            evidence: LoginCredentials::Password(login),
            server_proof: Some(AuthHeaderParameters { sid: Some(sid), data }),
        })
    }

    /// Whether the request is from a console that shows its own sign-in page after a 401.
    fn uses_sign_in(&self, headers: &HeaderMap) -> bool {
        self.sign_in.is_some() && headers.get(LOGIN_METHOD).is_some_and(|method| method == "oidc")
    }

    /// The response to a failed login, which lists the accepted authentication schemes.
    fn rejection(&self, headers: &HeaderMap, path: &str, why: &str) -> Response {
        let settings = self.verifier.settings();
        // The holder of a token can read it, so the cause reveals nothing about other users.
        let cause = (self.sign_in.is_some() && why.starts_with(TOKEN_REFUSED)).then_some(why);
        // The user or its password may be newer than this broker's metadata.
        if cause.is_none()
            && headers.contains_key(header::AUTHORIZATION)
            && settings.uses_cluster_users()
            && self.verifier.images().is_stale()
        {
            return interrupt::rejection(headers, unverifiable_login(self.verifier.images()));
        }
        let mut response = unauthenticated(headers, path, cause);
        let names: Vec<&str> = settings.mechanisms.iter().map(|known| known.name()).collect();
        add_header(&mut response, MECHANISMS, &names.join(", "));
        if takes_passwords(&settings.mechanisms) && !self.uses_sign_in(headers) {
            add_header(
                &mut response,
                "www-authenticate",
                "Basic realm=\"ottla\", charset=\"UTF-8\"",
            );
        }
        // After Basic, because some clients read only the first challenge.
        for mechanism in &settings.mechanisms {
            if let SaslMechanism::Scram(scram) = mechanism {
                let challenge = format!("{} realm=\"ottla\"", scram.name());
                add_header(&mut response, "www-authenticate", &challenge);
            }
        }
        if settings.mechanisms.contains(&SaslMechanism::OAuthBearer) {
            add_header(&mut response, "www-authenticate", "Bearer realm=\"ottla\"");
        }
        response
    }
}

/// The response to an unauthenticated request: HTTP 401, or UNAUTHENTICATED if the request was a gRPC call.
fn unauthenticated(request: &HeaderMap, path: &str, cause: Option<&str>) -> Response {
    let message = cause.unwrap_or("authentication is required: send a valid Authorization header");
    let media = [(header::CONTENT_TYPE, "application/json")];
    if interrupt::is_grpc(request) {
        Status::unauthenticated(message).into_http()
    } else if path.starts_with("/iceberg/") {
        // Engines show only an error in the format of Iceberg's REST specification, or of OAuth for a token.
        let body = if path.ends_with("/oauth/tokens") {
            let advice =
                "This catalog issues no tokens: send a Basic login, or a token of your identity provider.";
            json!({"error": "invalid_client", "error_description": advice})
        } else {
            json!({"error": {"message": message, "type": "NotAuthorizedException", "code": 401}})
        };
        (StatusCode::UNAUTHORIZED, media, body.to_string()).into_response()
    } else if cause.is_some() {
        // Clients of the schema registry and the REST proxy expect `error_code`.
        let body = json!({"error_code": 401, "message": message});
        (StatusCode::UNAUTHORIZED, media, body.to_string()).into_response()
    } else {
        (StatusCode::UNAUTHORIZED, format!("{message}\n")).into_response()
    }
}

fn add_header(response: &mut Response, name: &'static str, value: &str) {
    let value = HeaderValue::from_str(value).expect("names, ids and Base64 are ASCII");
    response.headers_mut().append(name, value);
}

/// Whether the listener accepts plain passwords over HTTP. This includes SCRAM listeners, because browsers and most
/// HTTP clients do not support SCRAM.
pub(super) fn takes_passwords(mechanisms: &[SaslMechanism]) -> bool {
    mechanisms.iter().any(|mechanism| mechanism.uses_password())
}

/// Caches verified passwords until the cluster's credentials change, because every request carries its password and a
/// check takes milliseconds. Entries are hashed with a key that only this process knows.
#[derive(Debug)]
struct PasswordCache {
    key: hmac::Key,
    known: Mutex<VerifiedPasswords>,
}

#[derive(Debug, Default)]
struct VerifiedPasswords {
    /// The cluster's credentials against which the cached passwords were verified.
    against: ScramCredentials,
    users: HashMap<[u8; 32], Principal>,
}

impl PasswordCache {
    fn new() -> Self {
        Self {
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            known: Mutex::default(),
        }
    }

    fn hash(&self, credentials: &str) -> [u8; 32] {
        let tag = hmac::sign(&self.key, credentials.as_bytes());
        tag.as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    fn find(&self, credentials: &str, cluster: &ScramCredentials) -> Option<Principal> {
        let hash = self.hash(credentials);
        let known = self.known.lock();
        if !known.against.ptr_eq(cluster) {
            return None;
        }
        known.users.get(&hash).cloned()
    }

    fn remember(&self, credentials: &str, principal: Principal, cluster: &ScramCredentials) {
        let hash = self.hash(credentials);
        let mut known = self.known.lock();
        if !known.against.ptr_eq(cluster) || known.users.len() >= MAX_CACHED_PASSWORDS {
            known.against = cluster.clone();
            known.users.clear();
        }
        known.users.insert(hash, principal);
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use security::scram::{ScramCredential, ScramMechanism};

    use super::*;

    #[test]
    fn a_password_is_cached_until_credentials_change() {
        let credentials = |password| {
            let (mechanism, iterations) = (ScramMechanism::Sha256, NonZeroU32::MIN);
            let credential =
                ScramCredential::from_password(mechanism, b"salt".to_vec(), iterations, password);
            ScramCredentials::unit(("alice".to_owned(), mechanism), credential)
        };
        let (old, new) = (credentials("old"), credentials("new"));
        let passwords = PasswordCache::new();
        assert_eq!(passwords.find("secret", &old), None);
        passwords.remember("secret", Principal::user("alice"), &old);
        assert_eq!(passwords.find("secret", &old), Some(Principal::user("alice")));
        assert_eq!(passwords.find("Secret", &old), None);
        assert_eq!(passwords.find("secret", &new), None, "it has to be checked again");
        passwords.remember("other", Principal::user("bob"), &new);
        assert_eq!(passwords.find("secret", &old), None);
        assert!(!format!("{passwords:?}").contains("secret"));
    }
}
