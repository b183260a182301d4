//! Decides what a change of a user's credentials means for the logins that were made before it.

use super::{ScramCredential, ScramCredentials, ScramMechanism};

/// One user's credentials at one time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserCredentials([Option<ScramCredential>; 2]);

/// A change after which earlier logins must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialChange {
    /// The user has no credential any more.
    Removed,
    /// The user may have another password. Credentials with different salts cannot be compared.
    Replaced,
}

impl UserCredentials {
    /// The credentials that `user` has in `all`.
    pub fn of(all: &ScramCredentials, user: &str) -> Self {
        Self(ScramMechanism::ALL.map(|mechanism| all.get(&(user.to_owned(), mechanism)).cloned()))
    }

    /// Whether the user has a credential for any mechanism.
    pub fn exist(&self) -> bool {
        self.0.iter().any(Option::is_some)
    }

    /// Compares these credentials with the user's next ones. Adding a mechanism, or removing one of two, is no change.
    pub fn change_to(&self, next: &Self) -> Option<CredentialChange> {
        if !next.exist() {
            return Some(CredentialChange::Removed);
        }
        let pairs = self.0.iter().zip(&next.0);
        let mut in_both = pairs
            .filter(|(old, new)| old.is_some() && new.is_some())
            .peekable();
        let is_kept = in_both.peek().is_some() && in_both.all(|(old, new)| old == new);
        (!is_kept).then_some(CredentialChange::Replaced)
    }
}

#[cfg(test)]
mod tests {
    use super::CredentialChange::{Removed, Replaced};
    use super::*;

    #[test]
    fn only_another_password_or_the_loss_of_the_last_one_is_a_change() {
        // Each digit is the key of one mechanism, and 0 stands for none.
        let credentials = |keys: [u8; 2]| {
            UserCredentials(keys.map(|key| {
                (key != 0).then(|| ScramCredential {
                    salt: vec![1],
                    stored_key: vec![key],
                    server_key: vec![key],
                    iterations: 4096,
                })
            }))
        };
        for (before, after, expected) in [
            ([1, 2], [1, 2], None),
            ([1, 2], [0, 2], None),
            ([1, 0], [1, 2], None),
            ([1, 2], [1, 3], Some(Replaced)),
            ([1, 2], [0, 3], Some(Replaced)),
            ([1, 0], [0, 2], Some(Replaced)),
            ([1, 0], [0, 0], Some(Removed)),
        ] {
            let change = credentials(before).change_to(&credentials(after));
            assert_eq!(change, expected, "{before:?} to {after:?}");
        }
    }
}
