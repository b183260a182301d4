//! Ends the logins that rest on the cluster's metadata: passwords and delegation tokens. Every protocol uses these rules.

use broker::control_plane::session::PasswordLogin;
use tokio::time::{Instant, sleep, sleep_until};

use super::CredentialVerifier;

/// A login that an administrator can take away.
#[derive(Clone, Debug)]
pub enum RevocableLogin {
    /// A login with a stored password.
    Password(PasswordLogin),
    /// A login with the delegation token that has this id.
    DelegationToken(String),
}

/// Why a login has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Revocation {
    #[error("the user was removed")]
    UserRemoved,
    #[error("the user's password has changed")]
    PasswordChanged,
    #[error("the delegation token has expired or was removed")]
    TokenEnded,
}

impl CredentialVerifier {
    /// Completes when `login` must end. After a change of the password, that takes `ottla.password.change.grace.ms`, so that
    /// running clients have time to get the new one.
    pub async fn until_revoked(&self, login: RevocableLogin) -> Revocation {
        match login {
            RevocableLogin::Password(login) => tokio::select! {
                biased;
                () = login.removed() => Revocation::UserRemoved,
                () = async { self.until_grace_ends(login.replaced().await).await } => Revocation::PasswordChanged,
            },
            RevocableLogin::DelegationToken(id) => {
                let mut changes = self.images().delegation_token_changes();
                while let Ok((_, valid_for)) = self.valid_delegation_token(&id) {
                    tokio::select! {
                        () = sleep(valid_for) => {}
                        Ok(()) = changes.changed() => {}
                    }
                }
                Revocation::TokenEnded
            }
        }
    }

    async fn until_grace_ends(&self, changed_at: Instant) {
        let mut images = self.images().subscribe();
        loop {
            tokio::select! {
                biased;
                () = sleep_until(changed_at + self.password_change_grace()) => return,
                Ok(()) = images.changed() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use broker::control_plane::session::MetadataImageStore;
    use futures::FutureExt;
    use metadata::configs::{NodeDefaults, node_keys};
    use metadata::{ClusterImage, ConfigResource, records};
    use security::scram::{ScramCredential, ScramMechanism};

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn verifier() -> CredentialVerifier {
        let settings = security::node::listener_settings(Vec::new(), None, Duration::ZERO);
        CredentialVerifier::new(settings, MetadataImageStore::new(), None, NodeDefaults::default())
            .expect("no keys are needed")
    }

    /// Gives alice the password with this key, or removes her.
    fn set_password(verifier: &CredentialVerifier, key: Option<u8>) {
        let mut image = ClusterImage::clone(&verifier.images().current());
        let credential = key.map(|key| ScramCredential {
            salt: vec![1],
            stored_key: vec![key],
            server_key: vec![key],
            iterations: 4096,
        });
        let id = ("alice".to_owned(), ScramMechanism::Sha512);
        image.scram_credentials = credential
            .map(|credential| (id, credential))
            .into_iter()
            .collect();
        verifier.images().publish(Arc::new(image));
    }

    fn log_in(verifier: &CredentialVerifier) -> RevocableLogin {
        RevocableLogin::Password(verifier.images().watch_password("alice").expect("she exists"))
    }

    #[tokio::test(start_paused = true)]
    async fn the_grace_period_counts_from_the_first_change_of_a_logins_password() {
        let verifier = verifier();
        set_password(&verifier, Some(1));
        let (login, start) = (log_in(&verifier), Instant::now());
        for key in [1, 2, 3] {
            set_password(&verifier, Some(key));
            sleep(10 * MINUTE).await;
        }
        let newer = log_in(&verifier);
        assert_eq!(verifier.until_revoked(login).await, Revocation::PasswordChanged);
        assert_eq!(start.elapsed(), 70 * MINUTE);
        tokio::time::timeout(1000 * MINUTE, verifier.until_revoked(newer))
            .await
            .expect_err("its password is current");
    }

    #[tokio::test(start_paused = true)]
    async fn a_removal_ends_a_grace_period_even_if_the_user_is_added_again() {
        let verifier = verifier();
        set_password(&verifier, Some(1));
        let login = log_in(&verifier);
        for key in [Some(2), None, Some(1)] {
            set_password(&verifier, key);
        }
        assert_eq!(
            verifier.until_revoked(login).now_or_never(),
            Some(Revocation::UserRemoved)
        );
        assert_eq!(verifier.until_revoked(log_in(&verifier)).now_or_never(), None);
        assert!(verifier.images().watch_password("nobody").is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_shorter_grace_period_applies_to_an_earlier_change() {
        let verifier = verifier();
        set_password(&verifier, Some(1));
        let (login, start) = (log_in(&verifier), Instant::now());
        set_password(&verifier, Some(2));
        tokio::join!(verifier.until_revoked(login), async {
            sleep(MINUTE).await;
            let key = node_keys::OTTLA_PASSWORD_CHANGE_GRACE_MS.name;
            let record = records::config_record(&ConfigResource::ClusterDefault, key, Some("0"));
            let image = verifier.images().current().speculate(&[record]).expect("valid");
            verifier.images().publish(Arc::new(image));
        });
        assert_eq!(start.elapsed(), MINUTE);
    }
}
