//! Finds out whether an account of an identity provider could have the name of a super user who logs in with a certificate or
//! with Kerberos. Unlike a password, neither shows on the broker that such a user exists, so its name cannot be reserved.

use std::collections::BTreeSet;

use security::Principal;
use security::tls::ClientAuth;

use crate::config::{BrokerConfig, ListenerConfig};

/// The listener's `sasl.oauthbearer.sub.claim.name`, if that claim could hold the name of such a super user.
pub(super) fn risky_claim(config: &BrokerConfig, listener: &str) -> Option<String> {
    let own = config.listeners.iter().find(|each| each.name == listener)?;
    let claim = &own.sasl.as_ref()?.oauth.as_ref()?.subject_claim;
    let has_unlisted_users = config.listeners.iter().any(admits_unlisted_names);
    can_name_one(
        claim,
        &config.authorizer.as_ref()?.super_users,
        has_unlisted_users,
    )
    .then(|| claim.clone())
}

/// Whether Kerberos or the mapping of certificates can produce any short name. The broker has no list of these users.
fn admits_unlisted_names(listener: &ListenerConfig) -> bool {
    let maps_certificates = listener
        .tls
        .as_ref()
        .is_some_and(|tls| tls.client_auth != ClientAuth::None && tls.principal_rules.contains("RULE:"));
    maps_certificates || listener.sasl.as_ref().is_some_and(|sasl| sasl.kerberos.is_some())
}

/// A super user who cannot log in by other means is taken to be the provider's account on purpose.
fn can_name_one(claim: &str, super_users: &BTreeSet<Principal>, has_unlisted_users: bool) -> bool {
    let fits_claim = |name: &str| match claim {
        // The provider assigns these ids. `oid` is that of Entra ID.
        "sub" | "oid" => false,
        "email" | "upn" => name.contains('@'),
        _ => true,
    };
    super_users.iter().any(|user| {
        let name = user.name();
        fits_claim(name) && (has_unlisted_users || name.contains('='))
    })
}

#[cfg(test)]
mod tests {
    use security::SecurityProtocol;
    use security::tls::{CertificateRenewalPolicy, KeyStore, StorePasswords, TlsSettings};
    use transport::HostPort;

    use super::*;

    #[test]
    fn certificates_give_short_names_only_with_a_mapping_rule() {
        let rule = "RULE:^CN=([^,]*).*$/$1/,DEFAULT";
        for (client_auth, rules, expected) in [
            (ClientAuth::Required, rule, true),
            (ClientAuth::Required, "DEFAULT", false),
            (ClientAuth::None, rule, false),
        ] {
            let listener = ListenerConfig {
                name: "CLIENTS".to_owned(),
                bind: HostPort::new("localhost", 9093),
                security_protocol: SecurityProtocol::Ssl,
                tls: Some(TlsSettings {
                    keys: KeyStore::File("broker.pem".into()),
                    trust: None,
                    passwords: StorePasswords::default(),
                    verify_host_name: true,
                    client_auth,
                    versions: Vec::new(),
                    cipher_suites: Vec::new(),
                    principal_rules: rules.to_owned(),
                    renewal: CertificateRenewalPolicy::default(),
                }),
                sasl: None,
            };
            assert_eq!(
                admits_unlisted_names(&listener),
                expected,
                "{client_auth:?}, {rules}"
            );
        }
    }

    #[test]
    fn only_a_chosen_name_can_collide_with_another_kind_of_login() {
        for (claim, super_user, expected) in [
            ("preferred_username", "admin", true),
            ("preferred_username", "CN=broker", true),
            ("preferred_username", "alice", false),
            ("sub", "admin", false),
            ("email", "admin", false),
            ("email", "admin@example.com", true),
        ] {
            let super_users = [Principal::user(super_user)].into();
            let found = can_name_one(claim, &super_users, super_user.starts_with("admin"));
            assert_eq!(found, expected, "{claim}, {super_user}");
        }
    }
}
