//! A listener's SASL settings.

use std::collections::BTreeMap;
use std::time::Duration;

use subtle::ConstantTimeEq;

use super::oidc::OidcSettings;
use super::{PasswordCheckResult, ReservedNames};
use crate::Secret;
use crate::kerberos::KerberosSettings;
use crate::scram::{self, ScramCredentials, ScramMechanism};

/// How a client may log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SaslMechanism {
    /// The user name and password in clear text, intended for encrypted connections.
    Plain,
    /// SCRAM: the client proves that it knows the password without sending it.
    Scram(ScramMechanism),
    /// A signed token of an identity provider.
    OAuthBearer,
    /// A Kerberos ticket.
    Gssapi,
}

impl SaslMechanism {
    /// All mechanisms.
    pub const ALL: [Self; 5] = [
        Self::Plain,
        Self::Scram(ScramMechanism::Sha256),
        Self::Scram(ScramMechanism::Sha512),
        Self::OAuthBearer,
        Self::Gssapi,
    ];

    /// The SASL mechanism name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(mechanism) => mechanism.name(),
            Self::OAuthBearer => "OAUTHBEARER",
            Self::Gssapi => "GSSAPI",
        }
    }

    /// Whether the mechanism authenticates users by password.
    pub const fn uses_password(self) -> bool {
        matches!(self, Self::Plain | Self::Scram(_))
    }

    /// The mechanism of this name, exactly as SASL writes it.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

/// A listener's SASL settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslSettings {
    /// `sasl.enabled.mechanisms`, in their order.
    pub mechanisms: Vec<SaslMechanism>,
    /// The users and passwords in `plain.sasl.jaas.config`. If it is not set, PLAIN logins are checked against the
    /// cluster's SCRAM credentials.
    pub plain_users: Option<BTreeMap<String, Secret>>,
    /// The token validation settings. Present if OAUTHBEARER is enabled.
    pub oauth: Option<OAuthBearerSettings>,
    /// The Kerberos settings. Present if GSSAPI is enabled.
    pub kerberos: Option<KerberosSettings>,
    /// `sasl.server.max.receive.size`: the largest message of a client that has not logged in.
    pub max_receive_bytes: usize,
    /// The session lifetime (`connections.max.reauth.ms`). With `None`, a login stays valid for as long as its
    /// connection.
    pub max_reauth: Option<Duration>,
    /// `connection.failed.authentication.delay.ms`: the delay before the response to a failed authentication.
    pub failure_delay: Duration,
}

/// How tokens are validated (`sasl.oauthbearer.*`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuthBearerSettings {
    /// The `file:` or `https:` URL of the identity provider's signing keys (`sasl.oauthbearer.jwks.endpoint.url`).
    /// With `None`, the discovery document of [`Self::oidc`] names it.
    pub jwks_url: Option<String>,
    /// Where users of the console and the command line sign in.
    pub oidc: Option<OidcSettings>,
    /// The OpenID Connect clients whose access tokens alone are accepted, beginning with `ottla.oidc.client.id`. It is empty
    /// if the audience decides instead.
    pub accepted_clients: Vec<String>,
    /// `sasl.oauthbearer.jwks.endpoint.refresh.ms`.
    pub jwks_refresh: Duration,
    /// The required token issuer (`sasl.oauthbearer.expected.issuer`). It is `None` only if `allow.unverified.issuer`
    /// is enabled.
    pub issuer: Option<String>,
    /// The accepted token audiences (`sasl.oauthbearer.expected.audience`). It is `None` only if
    /// `allow.unverified.audience` is enabled, or with [`Self::accepted_clients`].
    pub audience: Option<Vec<String>>,
    /// `sasl.oauthbearer.sub.claim.name`.
    pub subject_claim: String,
    /// The user names that no token may have.
    pub reserved_names: ReservedNames,
    /// `sasl.oauthbearer.clock.skew.seconds`.
    pub clock_skew: Duration,
}

impl SaslSettings {
    /// Checks a PLAIN login against the users in the listener's JAAS configuration or, if it has none, against the
    /// SCRAM credentials in the cluster's metadata.
    pub fn check_password(
        &self,
        cluster: &ScramCredentials,
        user: &str,
        password: &Secret,
    ) -> PasswordCheckResult {
        let is_correct = match &self.plain_users {
            Some(users) => users.get(user).is_some_and(|expected| {
                let (expected, given) = (expected.expose().as_bytes(), password.expose().as_bytes());
                expected.ct_eq(given).into()
            }),
            // The credential of an enabled mechanism is the one that this listener's operators keep current.
            None => match self
                .scram_mechanisms()
                .find(|&mechanism| cluster.contains_key(&(user.to_owned(), mechanism)))
            {
                Some(mechanism) => {
                    scram::credential_for(cluster, user, mechanism).is_of(mechanism, password.expose())
                }
                None => scram::is_password(cluster, user, password.expose()),
            },
        };
        if is_correct {
            PasswordCheckResult::Correct
        } else {
            PasswordCheckResult::Wrong
        }
    }

    /// Checks HTTP Basic authorization. It accepts exactly the passwords that one of the listener's mechanisms accepts.
    pub fn check_basic_password(
        &self,
        cluster: &ScramCredentials,
        user: &str,
        password: &Secret,
    ) -> PasswordCheckResult {
        let is_plain = self.mechanisms.contains(&SaslMechanism::Plain)
            && self.check_password(cluster, user, password) == PasswordCheckResult::Correct;
        let is_scram =
            |mechanism| scram::credential_for(cluster, user, mechanism).is_of(mechanism, password.expose());
        if is_plain || self.scram_mechanisms().any(is_scram) {
            PasswordCheckResult::Correct
        } else {
            PasswordCheckResult::Wrong
        }
    }

    /// Whether some logins are checked against the users in the cluster's metadata.
    pub fn uses_cluster_users(&self) -> bool {
        self.mechanisms
            .iter()
            .any(|&mechanism| self.checks_cluster_users(mechanism))
    }

    /// Whether a login with `mechanism` is checked against the users in the cluster's metadata.
    pub fn checks_cluster_users(&self, mechanism: SaslMechanism) -> bool {
        match mechanism {
            SaslMechanism::Plain => self.plain_users.is_none(),
            SaslMechanism::Scram(_) => true,
            SaslMechanism::OAuthBearer | SaslMechanism::Gssapi => false,
        }
    }

    fn scram_mechanisms(&self) -> impl Iterator<Item = ScramMechanism> {
        self.mechanisms.iter().filter_map(|mechanism| match mechanism {
            SaslMechanism::Scram(scram) => Some(*scram),
            SaslMechanism::Plain | SaslMechanism::OAuthBearer | SaslMechanism::Gssapi => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;
    use crate::scram::ScramCredential;
    use crate::scram::ScramMechanism::{Sha256, Sha512};

    #[test]
    fn basic_authorization_accepts_what_the_enabled_mechanisms_accept() {
        let iterations = NonZeroU32::new(4096).expect("not 0");
        let credentials = [(Sha256, "old"), (Sha512, "new")].map(|(mechanism, password)| {
            let credential =
                ScramCredential::from_password(mechanism, b"salt".to_vec(), iterations, password);
            (("app".to_owned(), mechanism), credential)
        });
        let cluster: ScramCredentials = credentials.into_iter().collect();
        let in_file = || Some([("app".to_owned(), Secret::new("file"))].into());
        let scram = SaslMechanism::Scram(Sha512);
        for (mechanisms, plain_users, expected) in [
            (vec![scram], None, vec!["new"]),
            (vec![SaslMechanism::Plain, scram], None, vec!["new"]),
            (vec![SaslMechanism::Plain], in_file(), vec!["file"]),
            (vec![SaslMechanism::Plain, scram], in_file(), vec!["new", "file"]),
        ] {
            let settings = SaslSettings {
                mechanisms,
                plain_users,
                oauth: None,
                kerberos: None,
                max_receive_bytes: 1,
                max_reauth: None,
                failure_delay: Duration::ZERO,
            };
            let accepts = |password: &&str| {
                settings.check_basic_password(&cluster, "app", &Secret::new(*password))
                    == PasswordCheckResult::Correct
            };
            let accepted: Vec<&str> = ["old", "new", "file"].into_iter().filter(accepts).collect();
            assert_eq!(accepted, expected, "{:?}", settings.mechanisms);
        }
    }
}
