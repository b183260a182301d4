//! Tells the logins that used a stored password when their user is removed or gets another one.
//!
//! Each applied image is compared here, and not by the connections. A connection that was busy therefore cannot miss a removal
//! that was followed by a new user of the same name, and a change wakes only the connections of its user.

use std::collections::HashMap;

use security::scram::{CredentialChange, ScramCredentials, UserCredentials};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The state of the password with which a client has logged in.
#[derive(Clone, Debug)]
pub struct PasswordLogin {
    removed: CancellationToken,
    replaced_at: watch::Receiver<Option<Instant>>,
}

impl PasswordLogin {
    /// Whether the user has been removed, or has got another password.
    pub fn is_outdated(&self) -> bool {
        self.removed.is_cancelled() || self.replaced_at.borrow().is_some()
    }

    /// Completes when the user is removed.
    pub async fn removed(&self) {
        self.removed.cancelled().await;
    }

    /// Completes when the password is replaced, with the time of that. Later changes do not alter the time.
    pub async fn replaced(&self) -> Instant {
        let mut replaced_at = self.replaced_at.clone();
        let at = replaced_at.wait_for(Option::is_some).await.map(|at| *at);
        match at {
            Ok(Some(at)) => at,
            _ => std::future::pending().await,
        }
    }
}

/// The users in whose names a login has been tried.
#[derive(Debug, Default)]
pub(super) struct PasswordLogins {
    credentials: ScramCredentials,
    users: HashMap<String, WatchedUser>,
}

#[derive(Debug, Default)]
struct WatchedUser {
    removed: CancellationToken,
    /// Notifies the logins that were made with the current password.
    replaced_at: watch::Sender<Option<Instant>>,
}

impl PasswordLogins {
    /// Returns `None` for an unknown user, so that failed logins cannot fill the memory.
    pub(super) fn watch(&mut self, user: &str) -> Option<PasswordLogin> {
        if !self.users.contains_key(user) && UserCredentials::of(&self.credentials, user).exist() {
            self.users.insert(user.to_owned(), WatchedUser::default());
        }
        self.users.get(user).map(|user| PasswordLogin {
            removed: user.removed.clone(),
            replaced_at: user.replaced_at.subscribe(),
        })
    }

    pub(super) fn update(&mut self, credentials: &ScramCredentials, now: Instant) {
        if self.credentials.ptr_eq(credentials) {
            return;
        }
        let before = std::mem::replace(&mut self.credentials, credentials.clone());
        self.users.retain(|name, user| {
            let change =
                UserCredentials::of(&before, name).change_to(&UserCredentials::of(credentials, name));
            match change {
                Some(CredentialChange::Removed) => user.removed.cancel(),
                Some(CredentialChange::Replaced) => {
                    std::mem::take(&mut user.replaced_at).send_replace(Some(now));
                }
                None => {}
            }
            change != Some(CredentialChange::Removed)
        });
    }
}
