//! Describes this broker's listeners and authorizer to the controller, which protects the last administrator.

use std::collections::BTreeSet;

use metadata::ClusterImage;
use protocol::grpc::v1::AccessPolicy;
use security::Principal;
use security::acl::{Authorizer, NoAclPolicy};
use security::sasl::SaslMechanism;
use security::scram::ScramMechanism;
use security::tls::ClientAuth;

use super::caller::{CallerIdentity, ClientConnection};
use crate::config::ListenerConfig;

/// Describes who can log in. A `connection` proves that for its own principal.
pub(crate) fn listeners_access_policy(
    authorizer: Option<&Authorizer>,
    listeners: &[ListenerConfig],
    image: &ClusterImage,
    connection: Option<&ClientConnection>,
) -> AccessPolicy {
    let mut policy = AccessPolicy::default();
    if let Some(authorizer) = authorizer {
        policy.has_authorizer = true;
        policy.super_users = authorizer
            .super_users
            .iter()
            .map(|user| user.as_str().to_owned())
            .collect();
        policy.allow_everyone_if_no_acl = authorizer.without_acl == NoAclPolicy::Allow;
    }
    let (mut mechanisms, mut others) = (BTreeSet::new(), BTreeSet::new());
    for listener in listeners {
        let on_listener = connection.filter(|connection| listener.name == *connection.listener);
        let caller = on_listener.and_then(|connection| match &connection.identity {
            CallerIdentity::Client(principal) => Some(principal),
            CallerIdentity::Broker(_) => None,
        });
        let Some(sasl) = &listener.sasl else {
            let client_auth = listener
                .tls
                .as_ref()
                .map_or(ClientAuth::None, |tls| tls.client_auth);
            policy.accepts_certificates |= client_auth != ClientAuth::None;
            others.extend((client_auth != ClientAuth::Required).then(Principal::anonymous));
            others.extend(caller.cloned());
            continue;
        };
        for mechanism in &sasl.mechanisms {
            match (mechanism, &sasl.plain_users) {
                (SaslMechanism::Scram(scram), _) => mechanisms.extend([*scram]),
                (SaslMechanism::Plain, None) => mechanisms.extend(ScramMechanism::ALL),
                (SaslMechanism::Plain, Some(users)) => {
                    others.extend(users.keys().map(|user| Principal::user(user)));
                }
                (SaslMechanism::OAuthBearer | SaslMechanism::Gssapi, _) => {
                    policy.accepts_tokens = true;
                    // A caller without a password has logged in with a token or a Kerberos ticket.
                    let credentials = &image.scram_credentials;
                    let has_password = |user: &Principal| {
                        let stored = |scram| credentials.contains_key(&(user.name().to_owned(), scram));
                        ScramMechanism::ALL.into_iter().any(stored)
                    };
                    others.extend(caller.filter(|user| !has_password(user)).cloned());
                }
            }
        }
    }
    policy.scram_mechanisms = mechanisms.iter().map(|scram| scram.code().into()).collect();
    policy.other_principals = others.iter().map(|user| user.as_str().to_owned()).collect();
    policy
}
