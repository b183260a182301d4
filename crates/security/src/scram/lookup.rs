//! Lookups in the cluster's SCRAM credentials.

use imbl::OrdMap;

use super::{ScramCredential, ScramMechanism};

/// The cluster's SCRAM credentials, by user and mechanism.
pub type ScramCredentials = OrdMap<(String, ScramMechanism), ScramCredential>;

/// Returns the user's credential. An unknown user gets a decoy that matches no password, so the exchange proceeds as
/// usual.
pub fn credential_for(all: &ScramCredentials, user: &str, mechanism: ScramMechanism) -> ScramCredential {
    if let Some(credential) = all.get(&(user.to_owned(), mechanism)) {
        return credential.clone();
    }
    let mut of_mechanism = all.iter().filter(|((_, other), _)| *other == mechanism);
    let model = of_mechanism.next().map(|(_, credential)| credential);
    ScramCredential::decoy(mechanism, user, model)
}

/// Whether `password` is the user's password. If the user has credentials for both mechanisms, the SCRAM-SHA-256 one is
/// checked. The check takes the same time for a user who does not exist.
pub fn is_password(all: &ScramCredentials, user: &str, password: &str) -> bool {
    let has = |mechanism: &ScramMechanism| all.contains_key(&(user.to_owned(), *mechanism));
    let of_first = || all.get_min().map(|((_, mechanism), _)| *mechanism);
    let mechanism = ScramMechanism::ALL.into_iter().find(has).or_else(of_first);
    let mechanism = mechanism.unwrap_or(ScramMechanism::Sha256);
    credential_for(all, user, mechanism).is_of(mechanism, password)
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;

    #[test]
    fn passwords_are_checked_against_any_available_credential() {
        let credential = |mechanism, password| {
            let iterations = NonZeroU32::new(4096).expect("not 0");
            ScramCredential::from_password(mechanism, b"salt".to_vec(), iterations, password)
        };
        let all: ScramCredentials = [
            ("a", ScramMechanism::Sha512, "one"),
            ("b", ScramMechanism::Sha256, "two"),
        ]
        .into_iter()
        .map(|(user, mechanism, password)| ((user.to_owned(), mechanism), credential(mechanism, password)))
        .collect();
        for (user, password, right) in [
            ("a", "one", true),
            ("a", "two", false),
            ("b", "two", true),
            ("c", "one", false),
            ("", "", false),
        ] {
            assert_eq!(is_password(&all, user, password), right, "{user}");
        }
        assert!(!is_password(&ScramCredentials::new(), "a", "one"));
    }
}
