//! The loaded security of a node's inter-broker and controller listeners, for incoming and outgoing connections.
//!
//! A listener with TLS has one of two modes, which the node's own certificate selects. With a node certificate, only
//! holders of node certificates are nodes. With an ordinary certificate, nodes are principals, as in Kafka.

use std::sync::Arc;

use security::node::{NodeListenerSettings, NodeSecuritySettings, NodeUsers};
use security::tls::{ClientAuth, NodeTlsSettings, TlsMigrationStage, TlsSettings, TrustStore};

use crate::dialer::{Login, Route};
use crate::{Certificate, ClientTls, Dialer, NODE_URI, NodeTls, ServerTls, TlsError};

/// The names of the CAs that `ottla certificates` and `ottla format-quorum` create.
const OWN_AUTHORITIES: [&str; 2] = ["CN=Ottla CA", "CN=Ottla cluster CA"];

/// A node's security for connections to and from other nodes. The default has none.
#[derive(Clone, Debug, Default)]
pub struct NodeSecurity {
    /// The inter-broker listener.
    pub brokers: NodeListener,
    /// The controller listener.
    pub controllers: NodeListener,
    dialer: Dialer,
}

/// The security of a listener that serves nodes.
#[derive(Clone, Debug, Default)]
pub struct NodeListener {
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
    /// Nodes are not authenticated yet: the listener has a node certificate, but still accepts plaintext
    /// (`ottla.internal.tls`).
    Migrating,
    /// By a certificate with a node URI.
    NodeCertificate,
    /// By the principal of an ordinary certificate.
    ClientCertificate,
    /// By a SASL login.
    Sasl(Arc<NodeUsers>),
}

/// The keys or certificates of a listener for nodes cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("the certificates of the internal port cannot be used (listener {listener})")]
pub struct NodeSecurityError {
    listener: String,
    source: TlsError,
}

impl NodeListener {
    /// Whether callers of the node services must authenticate.
    pub fn is_authenticated(&self) -> bool {
        !matches!(
            self.authentication,
            NodeAuthentication::None | NodeAuthentication::Migrating
        )
    }

    /// Whether the listener identifies nodes by node certificates, now or after its migration.
    pub fn has_node_certificate(&self) -> bool {
        matches!(
            self.authentication,
            NodeAuthentication::NodeCertificate | NodeAuthentication::Migrating
        )
    }
}

/// Both directions of one listener.
#[derive(Clone, Default)]
struct Loaded {
    listener: NodeListener,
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
                tracing::warn!(error = %error.source, "this controller cannot connect to the inter-broker listener");
                Ok(Loaded::default())
            })?;
            (brokers, controllers)
        } else {
            let brokers = load(settings, &settings.brokers)?;
            let controllers = load_second(settings, &settings.controllers, (&settings.brokers, &brokers))?;
            (brokers, controllers)
        };
        // A dedicated controller need not know the inter-broker listener's login. Brokers accept its own instead.
        let borrowed = (settings.controllers.login.clone()).filter(|_| !settings.brokers.is_local);
        let to_brokers = Route {
            tls: brokers.client,
            login: match (settings.brokers.login.clone(), borrowed) {
                (Some(login), _) => Some(Login::new(login, false)),
                (None, borrowed) => borrowed.map(|login| Login::new(login, true)),
            },
        };
        let to_controllers = Route {
            tls: controllers.client,
            login: (settings.controllers.login.clone()).map(|login| Login::new(login, false)),
        };
        Ok(Self {
            brokers: with_users(brokers.listener, &settings.brokers, &[&settings.controllers]),
            controllers: with_users(controllers.listener, &settings.controllers, &[]),
            dialer: Dialer::of_node(to_brokers, to_controllers),
        })
    }

    /// The dialer for other nodes. It connects to brokers unless [`Dialer::to_controllers`] is called.
    pub fn dialer(&self) -> Dialer {
        self.dialer.clone()
    }

    /// Whether both listeners authenticate nodes.
    pub fn is_authenticated(&self) -> bool {
        let logs_in = self.dialer.to_controllers().route.login.is_some();
        self.brokers.is_authenticated() && (self.controllers.is_authenticated() || logs_in)
    }

    /// The distinct certificates to renew, with their names in metrics and logs.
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

/// Adds the SASL users of a listener, which also accepts this node's logins for the `other` listeners.
fn with_users(
    mut listener: NodeListener,
    settings: &NodeListenerSettings,
    other: &[&NodeListenerSettings],
) -> NodeListener {
    if let Some(sasl) = &settings.sasl {
        let own = [settings].into_iter().chain(other.iter().copied());
        let users = NodeUsers::new(sasl.clone(), own.filter_map(|listener| listener.login.clone()));
        listener.authentication = NodeAuthentication::Sasl(Arc::new(users));
    }
    listener
}

/// Loads the listener that a node has besides `first`, or only connects to. It shares the first one's stores if it can.
fn load_second(
    node: &NodeSecuritySettings,
    second: &NodeListenerSettings,
    (first, loaded): (&NodeListenerSettings, &Loaded),
) -> Result<Loaded, NodeSecurityError> {
    if second.tls.is_none() || first.tls.is_none() {
        return load(node, second);
    }
    let is_same = second.tls == first.tls && second.sasl.is_some() == first.sasl.is_some();
    if is_same || (!second.is_local && loaded.listener.has_node_certificate()) {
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

fn load(node: &NodeSecuritySettings, listener: &NodeListenerSettings) -> Result<Loaded, NodeSecurityError> {
    let Some(tls) = &listener.tls else {
        return Ok(Loaded::default());
    };
    load_tls(node, tls, listener.sasl.is_some() || listener.login.is_some()).map_err(|source| {
        NodeSecurityError {
            listener: listener.name.clone(),
            source,
        }
    })
}

/// A certificate of Ottla's own CA that lacks the URI is the wrong file, and must not switch a node to the other mode.
fn is_meant_as_node_certificate(certificate: &Certificate) -> bool {
    let has_uri = certificate
        .alternative_names
        .iter()
        .any(|name| name.starts_with(NODE_URI));
    has_uri || OWN_AUTHORITIES.contains(&certificate.issuer.as_str())
}

fn load_tls(node: &NodeSecuritySettings, tls: &TlsSettings, has_sasl: bool) -> Result<Loaded, TlsError> {
    if has_sasl || node.step.is_none() {
        let mut ordinary = tls.clone();
        ordinary.trust.get_or_insert(TrustStore::System);
        let server = Arc::new(ServerTls::with_client(ordinary)?);
        if has_sasl || !is_meant_as_node_certificate(&server.certificate()) {
            let authentication = match tls.client_auth {
                ClientAuth::None => NodeAuthentication::None,
                ClientAuth::Requested | ClientAuth::Required => NodeAuthentication::ClientCertificate,
            };
            return Ok(Loaded {
                client: Some(Arc::new(ClientTls::of_node(Arc::clone(&server)))),
                listener: NodeListener {
                    tls: Some(server),
                    authentication,
                },
            });
        }
    }
    let certified = NodeTls::new(&NodeTlsSettings {
        tls: tls.clone(),
        step: node.step.unwrap_or(TlsMigrationStage::Require),
        node_id: node.node_id,
        hosts: node.hosts.clone(),
    })?;
    Ok(Loaded {
        client: certified.dialer().route.tls,
        listener: NodeListener {
            tls: certified.credentials(),
            authentication: if certified.is_required() {
                NodeAuthentication::NodeCertificate
            } else {
                NodeAuthentication::Migrating
            },
        },
    })
}
