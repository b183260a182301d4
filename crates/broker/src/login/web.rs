//! Logging in over HTTP and gRPC: each request of a SASL listener says who it is from (RFC 7617, RFC 6750).

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use parking_lot::Mutex;
use ring::hmac;
use security::sasl::{Mechanism, PasswordCheck};
use security::scram::ScramCredentials;
use security::{Principal, Secret};

use super::Verifier;
use crate::complaints::Complaints;
use crate::metric_names;

/// What programs ask that look after a broker, not into it: open to everybody.
const OPEN: [&str; 3] = ["/livez", "/readyz", "/grpc.health.v1.Health/"];
/// Passwords that are remembered; beyond, all are checked anew.
const REMEMBERED: usize = 10_000;

/// Serves `router` to those who say who they are. What answers them finds their [`Principal`] with the request.
pub(crate) fn authenticated(router: Router, verifier: Arc<Verifier>) -> Router {
    let door = Arc::new(Door {
        passwords: RightPasswords::new(),
        complaints: Complaints::new(),
        verifier,
    });
    router.layer(from_fn_with_state(door, enter))
}

#[derive(Debug)]
struct Door {
    verifier: Arc<Verifier>,
    passwords: RightPasswords,
    complaints: Complaints,
}

async fn enter(
    State(door): State<Arc<Door>>,
    ConnectInfo(address): ConnectInfo<SocketAddr>,
    mut request: Request,
    next: Next,
) -> Response {
    if OPEN.iter().any(|open| request.uri().path().starts_with(open)) {
        return next.run(request).await;
    }
    match door.judge(request.headers()).await {
        Ok(principal) => {
            request.extensions_mut().insert(principal);
            next.run(request).await
        }
        Err(why) => {
            metrics::counter!(metric_names::LOGINS, "outcome" => "failed").increment(1);
            if let Some(turn) = door.complaints.may_log() {
                tracing::warn!(
                    path = request.uri().path(),
                    why,
                    "a request without a login refused{turn}"
                );
            }
            door.verifier.delay_refusal(address.ip()).await;
            door.refusal(request.headers())
        }
    }
}

impl Door {
    async fn judge(&self, headers: &HeaderMap) -> Result<Principal, String> {
        let authorization = headers.get(header::AUTHORIZATION);
        let authorization = authorization.ok_or("it has no authorization header")?;
        let text = authorization
            .to_str()
            .map_err(|_| "its authorization is not ASCII")?;
        let (scheme, credentials) = text.split_once(' ').unwrap_or((text, ""));
        let mechanisms = &self.verifier.settings().mechanisms;
        if scheme.eq_ignore_ascii_case("basic") && takes_passwords(mechanisms) {
            return self.basic(credentials.trim()).await;
        }
        if scheme.eq_ignore_ascii_case("bearer") && mechanisms.contains(&Mechanism::OAuthBearer) {
            let token = self.verifier.check_token(&Secret::new(credentials.trim())).await;
            let token = token.map_err(|error| format!("token refused: {error}"))?;
            return Ok(Principal::user(&token.subject));
        }
        Err("the listener's sasl.enabled.mechanisms do not have this kind of authorization".to_owned())
    }

    async fn basic(&self, credentials: &str) -> Result<Principal, String> {
        let cluster = &self.verifier.images().current().scram_credentials;
        if let Some(principal) = self.passwords.find(credentials, cluster) {
            return Ok(principal);
        }
        let shape = "Basic authorization is user:password in Base64";
        let text = BASE64.decode(credentials).ok();
        let text = text
            .and_then(|bytes| String::from_utf8(bytes).ok())
            .ok_or(shape)?;
        let (user, password) = text.split_once(':').ok_or(shape)?;
        if user.is_empty() || password.is_empty() {
            return Err(shape.to_owned());
        }
        let check = self
            .verifier
            .check_basic_password(user.to_owned(), Secret::new(password));
        if check.await == PasswordCheck::Wrong {
            return Err(format!("wrong password for user {user:?}, or no such user"));
        }
        let principal = Principal::user(user);
        self.passwords.remember(credentials, principal.clone(), cluster);
        Ok(principal)
    }

    /// 401, or UNAUTHENTICATED where the request was a gRPC call.
    fn refusal(&self, headers: &HeaderMap) -> Response {
        const WHY: &str = "authentication is needed: send an authorization header that is valid";
        let media_type = headers.get(header::CONTENT_TYPE);
        if media_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc")) {
            return tonic::Status::unauthenticated(WHY).into_http::<axum::body::Body>();
        }
        let mut response = (StatusCode::UNAUTHORIZED, format!("{WHY}\n")).into_response();
        let mechanisms = &self.verifier.settings().mechanisms;
        let schemes = [
            (
                takes_passwords(mechanisms),
                "Basic realm=\"ottla\", charset=\"UTF-8\"",
            ),
            (
                mechanisms.contains(&Mechanism::OAuthBearer),
                "Bearer realm=\"ottla\"",
            ),
        ];
        for (_, scheme) in schemes.into_iter().filter(|(taken, _)| *taken) {
            let scheme = header::HeaderValue::from_static(scheme);
            response.headers_mut().append(header::WWW_AUTHENTICATE, scheme);
        }
        response
    }
}

/// HTTP has no SCRAM: whoever has a password there may send it, as with PLAIN.
fn takes_passwords(mechanisms: &[Mechanism]) -> bool {
    mechanisms
        .iter()
        .any(|mechanism| *mechanism != Mechanism::OAuthBearer)
}

/// Passwords that were right, until the cluster's credentials change: a check takes milliseconds, and each request
/// brings its password along. They are kept as hashes with a key that this process alone has.
#[derive(Debug)]
struct RightPasswords {
    key: hmac::Key,
    known: Mutex<Known>,
}

#[derive(Debug, Default)]
struct Known {
    /// What they were checked against.
    against: ScramCredentials,
    users: HashMap<[u8; 32], Principal>,
}

impl RightPasswords {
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
        if !known.against.ptr_eq(cluster) || known.users.len() >= REMEMBERED {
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
    fn a_password_is_remembered_until_credentials_change() {
        let credentials = |password| {
            let (mechanism, iterations) = (ScramMechanism::Sha256, NonZeroU32::MIN);
            let credential =
                ScramCredential::from_password(mechanism, b"salt".to_vec(), iterations, password);
            ScramCredentials::unit(("alice".to_owned(), mechanism), credential)
        };
        let (old, new) = (credentials("old"), credentials("new"));
        let passwords = RightPasswords::new();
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
