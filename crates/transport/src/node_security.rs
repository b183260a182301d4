//! The loaded security of a node's inter-broker and controller listeners, for incoming and outgoing connections.
//!
//! A listener with TLS has one of two modes, which the node's own certificate selects. With a node certificate, only
//! holders of node certificates are nodes. With an ordinary certificate, nodes are principals, as in Kafka, unless the
//! settings require node certificates.

use std::sync::Arc;

use security::Secret;
use security::node::{
    BITNAMI_DEFAULT_PASSWORD, InterNodeLoginVerifier, NodeListenerSettings, NodeSecuritySettings,
};
use security::scram::{self, ScramCredentials};
use security::tls::{ClientAuth, NodeTlsSettings, PlaintextToTlsMigrationStage, TlsSettings, TrustStore};

use crate::dialer::{OutgoingConnectionSecurity, OutgoingSaslLogin};
use crate::{
    Certificate, CertificateProblem, ClientTls, Dialer, ListenerStores, NODE_URI, NodeTls, ProcessSecret,
    ServerTls, StoreChangeError, TlsError,
};

/// The subject names of the CAs that `ottla certificates` and `ottla format-quorum` create.
const OWN_AUTHORITIES: [&str; 2] = ["CN=Ottla CA", "CN=Ottla cluster CA"];

/// A node's security for connections to and from other nodes. The default has none.
#[derive(Clone, Debug, Default)]
pub struct NodeSecurity {
    /// The inter-broker listener.
    pub brokers: InterNodeListenerSecurity,
    /// The controller listener.
    pub controllers: InterNodeListenerSecurity,
    /// The stores of all of the node's TLS listeners, including those for clients.
    pub stores: Arc<ListenerStores>,
    dialer: Dialer,
}

/// The loaded TLS and authentication settings of an inter-broker or controller listener.
#[derive(Clone, Debug, Default)]
pub struct InterNodeListenerSecurity {
    /// Set if the listener uses TLS.
    pub tls: Option<Arc<ServerTls>>,
    /// How nodes authenticate.
    pub authentication: NodeAuthentication,
}

/// How a listener authenticates nodes.
#[derive(Clone, Debug, Default)]
pub enum NodeAuthentication {
    /// Nodes are not authenticated: the listener is PLAINTEXT, or SSL without `ssl.client.auth`.
    #[default]
    None,
    /// Nodes are not authenticated yet, because the cluster is migrating to TLS (`ottla.internal.tls`): the listener
    /// has a certificate with a node id, but still accepts plaintext.
    Migrating,
    /// Nodes authenticate with a node certificate, which has the node id in a URI alternative name.
    NodeCertificate,
    /// Nodes authenticate with an ordinary client certificate, which is mapped to a principal.
    ClientCertificate,
    /// Nodes authenticate with a SASL login.
    Sasl(Arc<InterNodeLoginVerifier>),
}

/// The keys or certificates of a listener for nodes cannot be used.
#[derive(Debug, thiserror::Error)]
#[error(
    "the certificates of the internal port cannot be used (listener {listener}, for traffic between nodes)"
)]
pub struct NodeSecurityError {
    listener: String,
    source: TlsError,
}

impl InterNodeListenerSecurity {
    /// Whether peers must authenticate before they can call the inter-node services on this listener.
    pub fn is_authenticated(&self) -> bool {
        !matches!(
            self.authentication,
            NodeAuthentication::None | NodeAuthentication::Migrating
        )
    }

    /// Whether the listener identifies other nodes by the node id in their certificates, now or once the migration to
    /// TLS is complete.
    pub fn has_node_certificate(&self) -> bool {
        matches!(
            self.authentication,
            NodeAuthentication::NodeCertificate | NodeAuthentication::Migrating
        )
    }
}

/// The security that was loaded for one listener: its settings for incoming connections, and the TLS client for
/// outgoing ones.
#[derive(Clone, Default)]
struct LoadedListenerSecurity {
    listener: InterNodeListenerSecurity,
    client: Option<Arc<ClientTls>>,
}

impl NodeSecurity {
    /// Reads the keys and certificates.
    pub fn load(settings: &NodeSecuritySettings) -> Result<Self, NodeSecurityError> {
        let (brokers, controllers) = if settings.controllers.is_local {
            let controllers = load(settings, &settings.controllers)?;
            let brokers = load_second(settings, &settings.brokers, (&settings.controllers, &controllers));
            // A controller works without connections to brokers, and their files may not exist on its machine.
            let brokers = brokers.or_else(|error| {
                if settings.brokers.is_local {
                    return Err(error);
                }
                tracing::warn!(error = %error.source, "this controller cannot connect to the inter-broker listener \
                    of brokers, because it cannot load that listener's TLS settings");
                Ok(LoadedListenerSecurity::default())
            })?;
            (brokers, controllers)
        } else {
            let brokers = load(settings, &settings.brokers)?;
            let controllers = load_second(settings, &settings.controllers, (&settings.brokers, &brokers))?;
            (brokers, controllers)
        };
        // A password that is configured for TLS is never sent without it.
        let keeps_encryption = |owner: &NodeListenerSettings| owner.tls.is_none() || brokers.client.is_some();
        let login = match (&settings.brokers.login, &settings.controllers.login) {
            (Some(login), _) => {
                keeps_encryption(&settings.brokers).then(|| OutgoingSaslLogin::new(login.clone(), false))
            }
            // A dedicated controller need not know the inter-broker listener's login. Brokers accept its own instead.
            (None, Some(own)) if !settings.brokers.is_local => {
                let login = keeps_encryption(&settings.controllers)
                    .then(|| OutgoingSaslLogin::new(own.clone(), true));
                if login.is_none() {
                    tracing::info!(
                        listener = settings.brokers.name,
                        "this controller connects to brokers without TLS, so it does not use its SASL_SSL \
                         credentials; if the inter-broker listener uses SASL, give the controller that listener's \
                         sasl.jaas.config"
                    );
                }
                login
            }
            (None, _) => None,
        };
        let to_brokers = OutgoingConnectionSecurity {
            tls: brokers.client,
            secret: None,
            login,
        };
        let to_controllers = OutgoingConnectionSecurity {
            tls: controllers.client,
            secret: None,
            login: (settings.controllers.login.clone()).map(|login| OutgoingSaslLogin::new(login, false)),
        };
        Ok(Self {
            brokers: with_users(brokers.listener, &settings.brokers, &[&settings.controllers]),
            controllers: with_users(controllers.listener, &settings.controllers, &[]),
            stores: Arc::default(),
            dialer: Dialer::of_node(to_brokers, to_controllers),
        })
    }

    /// Applies the stores that were set at runtime to both listeners, and lets requests change them.
    pub fn with_stores(
        mut self,
        settings: &NodeSecuritySettings,
        stores: ListenerStores,
    ) -> Result<Self, StoreChangeError> {
        let is_shared =
            self.certificates().len() == 1 && self.brokers.tls.is_some() && self.controllers.tls.is_some();
        for (listener, loaded) in [
            (&settings.brokers, &self.brokers),
            (&settings.controllers, &self.controllers),
        ] {
            // The other role's listener may only borrow the stores of the node's own.
            if let Some(tls) = loaded.tls.as_ref().filter(|_| listener.is_local || !is_shared) {
                stores.register(&listener.name, tls)?;
            }
        }
        self.stores = Arc::new(stores);
        Ok(self)
    }

    /// Makes the node prove its incarnation to the brokers that it calls.
    #[must_use]
    pub fn with_process_secret(mut self, secret: ProcessSecret) -> Self {
        self.dialer = self.dialer.with_secret(secret);
        self
    }

    /// The dialer for other nodes. It connects to brokers unless [`Dialer::to_controllers`] is called.
    pub fn dialer(&self) -> Dialer {
        self.dialer.clone()
    }

    /// Whether both listeners authenticate nodes.
    pub fn is_authenticated(&self) -> bool {
        self.brokers.is_authenticated() && self.is_controller_listener_authenticated()
    }

    /// Whether the controller listener authenticates nodes.
    pub fn is_controller_listener_authenticated(&self) -> bool {
        self.controllers.is_authenticated() || self.dialer.to_controllers().route.login.is_some()
    }

    /// The users as which this node logs in to other nodes with SASL.
    pub fn login_users(&self) -> Vec<String> {
        let logins =
            [self.dialer.to_brokers(), self.dialer.to_controllers()].map(|dialer| dialer.route.login);
        let configured = logins
            .into_iter()
            .flatten()
            .filter(|login| !login.credentials.is_generated);
        configured.map(|login| login.credentials.user.clone()).collect()
    }

    /// Whether Bitnami's default password opens the controller listener: as this node's login, as a user of its own
    /// controller listener, or as a credential in `stored`, which outlasts a change of the configuration.
    /// This hashes passwords.
    pub fn has_default_controller_password(&self, stored: &ScramCredentials) -> bool {
        let is_listed = |user: &str| match &self.controllers.authentication {
            NodeAuthentication::Sasl(users) => {
                users.is_password(stored, user, &Secret::new(BITNAMI_DEFAULT_PASSWORD.to_owned()))
            }
            _ => false,
        };
        self.dialer.to_controllers().route.login.is_some_and(|login| {
            login.credentials.has_published_password()
                || [login.credentials.user.as_str(), "controller_user"]
                    .into_iter()
                    .any(|user| is_listed(user) || scram::is_password(stored, user, BITNAMI_DEFAULT_PASSWORD))
        })
    }

    /// The node's distinct TLS certificates, which the caller reloads when their files change, each with its name in
    /// metrics and logs.
    pub fn certificates(&self) -> Vec<(&'static str, Arc<ServerTls>)> {
        let mut all: Vec<_> = [&self.brokers.tls, &self.controllers.tls]
            .into_iter()
            .flatten()
            .cloned()
            .collect();
        all.dedup_by(|one, other| Arc::ptr_eq(one, other));
        ["internal", "controller"].into_iter().zip(all).collect()
    }
}

/// Sets up SASL authentication for an inter-broker or controller listener. Besides its configured users, it accepts the
/// logins that this node uses for the `other` listeners.
fn with_users(
    mut listener: InterNodeListenerSecurity,
    settings: &NodeListenerSettings,
    other: &[&NodeListenerSettings],
) -> InterNodeListenerSecurity {
    if let Some(sasl) = &settings.sasl {
        let own = [settings].into_iter().chain(other.iter().copied());
        let users =
            InterNodeLoginVerifier::new(sasl.clone(), own.filter_map(|listener| listener.login.clone()));
        listener.authentication = NodeAuthentication::Sasl(Arc::new(users));
    }
    listener
}

/// Loads the security settings of the second of the two inter-node listeners (inter-broker and controller), which this
/// node either hosts or only connects to. It shares the key and trust stores of `first` if possible.
fn load_second(
    node: &NodeSecuritySettings,
    second: &NodeListenerSettings,
    (first, loaded): (&NodeListenerSettings, &LoadedListenerSecurity),
) -> Result<LoadedListenerSecurity, NodeSecurityError> {
    // 0.1.0 ignored the protocol of a listener that the node does not have, so its map entry may be a leftover.
    if !second.is_local
        && second.tls.is_none()
        && second.login.is_none()
        && loaded.listener.has_node_certificate()
    {
        if loaded.client.is_some() {
            tracing::warn!(
                listener = second.name,
                "a node with a node certificate connects to other nodes with TLS: map this listener to SSL in \
                 listener.security.protocol.map on every node"
            );
        }
        return Ok(loaded.clone());
    }
    if second.tls.is_none() || first.tls.is_none() {
        return load(node, second);
    }
    let is_same = second.tls == first.tls && second.sasl.is_some() == first.sasl.is_some();
    // Ordinary stores are loaded twice, because a request may change those of one listener.
    if loaded.listener.has_node_certificate() && (is_same || !second.is_local) {
        return Ok(loaded.clone());
    }
    load(node, second).or_else(|error| {
        if second.is_local {
            Err(error)
        } else {
            Ok(loaded.clone())
        }
    })
}

fn load(
    node: &NodeSecuritySettings,
    listener: &NodeListenerSettings,
) -> Result<LoadedListenerSecurity, NodeSecurityError> {
    let Some(tls) = &listener.tls else {
        return Ok(LoadedListenerSecurity::default());
    };
    let loaded = load_tls(node, listener, tls).and_then(|loaded| {
        // A node that only accepts TLS so far does not depend on its certificate yet.
        if let (Some(server), Some(_)) = (&loaded.listener.tls, &loaded.client) {
            server.check_issuer()?;
        }
        Ok(loaded)
    });
    loaded.map_err(|source| NodeSecurityError {
        listener: listener.name.clone(),
        source,
    })
}

/// Whether a certificate is intended as a node certificate: it has a node URI, or one of Ottla's own CAs issued it. In
/// the second case a missing URI means that the wrong file was configured, which must not silently switch the node to
/// authentication by ordinary certificates.
fn is_meant_as_node_certificate(certificate: &Certificate) -> bool {
    let has_uri = certificate
        .alternative_names
        .iter()
        .any(|name| name.starts_with(NODE_URI));
    has_uri || OWN_AUTHORITIES.contains(&certificate.issuer.as_str())
}

fn load_tls(
    node: &NodeSecuritySettings,
    listener: &NodeListenerSettings,
    tls: &TlsSettings,
) -> Result<LoadedListenerSecurity, TlsError> {
    let has_sasl = listener.sasl.is_some() || listener.login.is_some();
    let mut is_ordinary = false;
    if has_sasl || node.step.is_none() {
        let mut ordinary = tls.clone();
        ordinary.trust.get_or_insert(TrustStore::System);
        let server = Arc::new(ServerTls::with_client(ordinary)?);
        is_ordinary = !is_meant_as_node_certificate(&server.certificate());
        if has_sasl || (is_ordinary && !listener.requires_node_certificates) {
            let authentication = match tls.client_auth {
                ClientAuth::None => NodeAuthentication::None,
                ClientAuth::Requested | ClientAuth::Required => NodeAuthentication::ClientCertificate,
            };
            return Ok(LoadedListenerSecurity {
                client: Some(Arc::new(ClientTls::of_node(Arc::clone(&server)))),
                listener: InterNodeListenerSecurity {
                    tls: Some(server),
                    authentication,
                },
            });
        }
    }
    let settings = NodeTlsSettings {
        tls: tls.clone(),
        step: node.step.unwrap_or(PlaintextToTlsMigrationStage::Require),
        node_id: node.node_id,
        hosts: node.hosts.clone(),
    };
    let certified = match NodeTls::new(&settings) {
        Err(
            error @ TlsError::Invalid {
                problem: CertificateProblem::WrongNode { .. },
                ..
            },
        ) => {
            let error = if is_ordinary {
                TlsError::OrdinaryCertificate(Box::new(error))
            } else {
                error
            };
            // A broker could never register. A dedicated controller can serve brokers without calling anyone.
            if node.brokers.is_local || !listener.requires_node_certificates {
                return Err(error);
            }
            tracing::warn!(
                "this controller serves only the holders of node certificates, and other nodes reject its own calls: {error}"
            );
            NodeTls::without_identity(&settings)?
        }
        certified => certified?,
    };
    Ok(LoadedListenerSecurity {
        client: certified.dialer().route.tls,
        listener: InterNodeListenerSecurity {
            tls: certified.credentials(),
            authentication: if certified.is_required() {
                NodeAuthentication::NodeCertificate
            } else {
                NodeAuthentication::Migrating
            },
        },
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::BrokerId;
    use security::node::InterNodeSaslCredentials;
    use security::tls::{CertificateRenewalPolicy, KeyStore, StorePasswords, TlsVersion};

    use super::*;
    use crate::{CertificateAuthority, CertificateSubject};

    /// A local SSL listener whose certificate has the URI of `node`, if any.
    fn ssl_listener(node: Option<BrokerId>) -> NodeListenerSettings {
        let valid = Duration::from_hours(24);
        let authority = CertificateAuthority::create("Example CA", valid).expect("a CA");
        let subject = CertificateSubject {
            name: "node".to_owned(),
            hosts: vec!["localhost".to_owned()],
            node,
        };
        let issued = authority.issue(&subject, valid).expect("a certificate");
        let tls = TlsSettings {
            keys: KeyStore::Inline {
                key: issued.key,
                chain: Secret::new(issued.certificate),
            },
            trust: Some(TrustStore::Inline(Secret::new(authority.certificate()))),
            passwords: StorePasswords::default(),
            verify_host_name: true,
            client_auth: ClientAuth::Requested,
            versions: TlsVersion::ALL.to_vec(),
            cipher_suites: Vec::new(),
            principal_rules: "DEFAULT".to_owned(),
            renewal: CertificateRenewalPolicy::default(),
        };
        NodeListenerSettings {
            is_local: true,
            tls: Some(tls),
            ..NodeListenerSettings::default()
        }
    }

    fn loaded(brokers: NodeListenerSettings, controllers: NodeListenerSettings) -> NodeSecurity {
        let settings = NodeSecuritySettings {
            node_id: 1,
            hosts: Vec::new(),
            step: None,
            brokers,
            controllers,
        };
        NodeSecurity::load(&settings).expect("usable")
    }

    #[test]
    fn a_login_for_tls_is_not_sent_without_it() {
        let own = NodeListenerSettings {
            login: Some(InterNodeSaslCredentials::generate()),
            ..ssl_listener(None)
        };
        let logs_in = |brokers, own| loaded(brokers, own).dialer().to_brokers().route.login.is_some();
        let plain = NodeListenerSettings::default;
        assert!(!logs_in(plain(), own.clone()));
        assert!(logs_in(
            NodeListenerSettings {
                tls: own.tls.clone(),
                ..plain()
            },
            own.clone()
        ));
        assert!(logs_in(
            plain(),
            NodeListenerSettings {
                tls: None,
                ..own.clone()
            }
        ));
        let mut unreadable = NodeListenerSettings {
            is_local: false,
            ..own
        };
        unreadable.tls.as_mut().expect("TLS").keys = KeyStore::File("/missing.pem".into());
        assert!(!logs_in(
            unreadable,
            NodeListenerSettings {
                is_local: true,
                ..plain()
            }
        ));
    }

    #[test]
    fn a_node_certificate_overrides_a_plaintext_entry_for_the_other_role() {
        for node in [Some(BrokerId(1)), None] {
            let broker = loaded(ssl_listener(node), NodeListenerSettings::default());
            assert_eq!(
                broker.dialer().to_controllers().route.tls.is_some(),
                node.is_some()
            );
            let controller = loaded(NodeListenerSettings::default(), ssl_listener(node));
            assert_eq!(
                controller.dialer().to_brokers().route.tls.is_some(),
                node.is_some()
            );
        }
    }

    fn requiring_node_certificates(node: Option<BrokerId>) -> NodeListenerSettings {
        NodeListenerSettings {
            requires_node_certificates: true,
            ..ssl_listener(node)
        }
    }

    #[test]
    fn a_controller_requires_node_certificates_even_if_its_own_does_not_identify_it() {
        for node in [None, Some(BrokerId(2))] {
            let listener =
                loaded(NodeListenerSettings::default(), requiring_node_certificates(node)).controllers;
            assert!(matches!(
                listener.authentication,
                NodeAuthentication::NodeCertificate
            ));
        }
    }

    #[test]
    fn a_broker_that_needs_a_node_certificate_names_the_setting_for_ordinary_ones() {
        for (node, is_ordinary) in [(None, true), (Some(BrokerId(2)), false)] {
            let settings = NodeSecuritySettings {
                node_id: 1,
                hosts: Vec::new(),
                step: None,
                brokers: requiring_node_certificates(node),
                controllers: NodeListenerSettings::default(),
            };
            let error = NodeSecurity::load(&settings)
                .expect_err("not node 1")
                .source
                .to_string();
            assert!(error.contains("ottla://node/1"), "{error}");
            assert_eq!(
                error.contains("ottla.inter.broker.listener.clients=true"),
                is_ordinary,
                "{error}"
            );
        }
    }
}
