//! The super users whose names an identity provider's account may not take.
//!
//! Tokens and passwords share one name space, so that a user can move from a password to tokens and keep its ACLs. But whoever
//! can name an account at the provider must not gain control of the cluster by that. A super user without a usable password can
//! only be the provider's account, so that administrator is never locked out.

use std::collections::BTreeSet;

use super::{SaslMechanism, SaslSettings, TokenError};
use crate::Principal;
use crate::node::NodeSecuritySettings;
use crate::scram::{ScramCredentials, ScramMechanism};

/// The names that a token may not have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReservedNames {
    /// The super users who have a password in the node's file, and the anonymous principal.
    always: BTreeSet<String>,
    /// The credentials that a listener would accept of a super user, if the cluster stores them.
    stored: BTreeSet<(String, ScramMechanism)>,
}

impl ReservedNames {
    /// `super_users` leaves out those whom the operator lets log in with a token. `listeners` are those for clients.
    pub fn new<'a>(
        super_users: impl Iterator<Item = &'a Principal>,
        listeners: impl Iterator<Item = &'a SaslSettings>,
        nodes: &'a NodeSecuritySettings,
    ) -> Self {
        let internal = [&nodes.brokers, &nodes.controllers];
        let listeners: Vec<_> = listeners
            .chain(internal.iter().flat_map(|each| &each.sasl))
            .collect();
        let is_in_file = |name: &str| {
            let mut users = listeners.iter().flat_map(|each| &each.plain_users);
            let mut logins = internal.iter().flat_map(|each| &each.login);
            users.any(|users| users.contains_key(name)) || logins.any(|login| login.user == name)
        };
        let is_accepted = |mechanism: &ScramMechanism| {
            let accepts = |each: &&SaslSettings| {
                let is_enabled = |wanted| each.mechanisms.contains(&wanted);
                is_enabled(SaslMechanism::Scram(*mechanism))
                    || (is_enabled(SaslMechanism::Plain) && each.plain_users.is_none())
            };
            // A dedicated controller does not know the listeners of the brokers.
            !nodes.brokers.is_local || listeners.iter().any(accepts)
        };
        let mut names = Self::default();
        for user in super_users {
            let name = user.name();
            if is_in_file(name) || *user == Principal::anonymous() {
                names.always.insert(name.to_owned());
            }
            let accepted = ScramMechanism::ALL.into_iter().filter(is_accepted);
            names
                .stored
                .extend(accepted.map(|mechanism| (name.to_owned(), mechanism)));
        }
        names
    }

    /// Fails if a token may not have this user name.
    pub fn check(&self, name: &str, cluster: &ScramCredentials) -> Result<(), TokenError> {
        let is_stored = |key: &(String, ScramMechanism)| key.0 == name && cluster.contains_key(key);
        if self.always.contains(name) || self.stored.iter().any(is_stored) {
            return Err(TokenError::ReservedName(name.to_owned()));
        }
        Ok(())
    }
}
