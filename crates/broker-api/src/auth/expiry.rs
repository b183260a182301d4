//! Detects when the login of an open HTTP or gRPC stream stops being valid.
//!
//! A stream's client cannot re-authenticate, so the broker checks the credentials of the original request again. A
//! stream with valid credentials therefore outlasts `connections.max.reauth.ms`, and one with invalid credentials ends
//! within that time.

use std::sync::Arc;
use std::time::Duration;

use security::Secret;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::{CredentialVerifier, RevocableLogin};
use broker::control_plane::session::PasswordLogin;

/// The minimum re-authentication interval, which limits the signature checks per stream.
const MIN_REAUTH: Duration = Duration::from_millis(100);

/// The credentials on which a login is based.
#[derive(Debug)]
pub(super) enum LoginCredentials {
    /// It has no value for a user that only the listener's file knows.
    Password(Option<PasswordLogin>),
    Token {
        token: Secret,
        checked: Instant,
        valid_for: Duration,
        group_source: security::GroupSource,
    },
}

impl LoginCredentials {
    pub(super) fn group_source(&self) -> security::GroupSource {
        match self {
            Self::Password(_) => security::GroupSource::default(),
            Self::Token { group_source, .. } => group_source.clone(),
        }
    }

    /// The stored password with which the caller has logged in, if it has.
    pub(super) fn password(&self) -> Option<PasswordLogin> {
        match self {
            Self::Password(login) => login.clone(),
            Self::Token { .. } => None,
        }
    }

    /// Completes when the login has become invalid, with the reason.
    pub(super) async fn expired(self, verifier: Arc<CredentialVerifier>) -> Status {
        let why = match self {
            Self::Password(None) => std::future::pending().await,
            Self::Password(Some(login)) => verifier
                .until_revoked(RevocableLogin::Password(login))
                .await
                .to_string(),
            Self::Token {
                token,
                checked,
                valid_for,
                ..
            } => {
                let is_accepted = || verifier.is_token_still_valid(&token);
                until_rejected(checked, valid_for, verifier.settings().max_reauth, is_accepted).await;
                "the token has expired, or its signing key was withdrawn".to_owned()
            }
        };
        Status::unauthenticated(format!("{why}: call again with valid credentials"))
    }
}

async fn until_rejected(
    checked: Instant,
    valid_for: Duration,
    reauth: Option<Duration>,
    is_accepted: impl Fn() -> bool,
) {
    let expires = checked + valid_for;
    let period = reauth.map_or(valid_for, |reauth| reauth.max(MIN_REAUTH).min(valid_for));
    let mut next = checked + period;
    loop {
        sleep_until(next).await;
        let now = Instant::now();
        if now >= expires || !is_accepted() {
            return;
        }
        next = expires.min(now + period);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_token_ends_at_its_expiry_or_at_the_first_failed_reauthentication() {
        let seconds = Duration::from_secs;
        for (reauth, withdrawn_after, expected) in [(None, 15, 95), (Some(10), 15, 20), (Some(10), 500, 95)] {
            let start = Instant::now();
            let is_accepted = || start.elapsed() < seconds(withdrawn_after);
            until_rejected(start, seconds(95), reauth.map(seconds), is_accepted).await;
            assert_eq!(start.elapsed().as_secs(), expected);
        }
    }
}
