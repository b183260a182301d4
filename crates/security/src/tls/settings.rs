//! The TLS settings for one end of a connection (`ssl.*`).

use std::path::PathBuf;

use crate::Secret;

/// The location of a private key and its certificate chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyStore {
    /// `ssl.keystore.location`: a JKS, PKCS12 or PEM file.
    File(PathBuf),
    /// Two PEM files, from which a config provider supplies `ssl.keystore.key` and `ssl.keystore.certificate.chain`.
    SeparateFiles {
        /// The private key.
        key: PathBuf,
        /// The certificate, followed by its intermediate certificates.
        chain: PathBuf,
    },
    /// PEM text in the configuration: `ssl.keystore.key` and `ssl.keystore.certificate.chain`.
    Inline {
        /// The private key.
        key: Secret,
        /// The certificate, followed by its intermediate certificates.
        chain: Secret,
    },
}

/// The location of the trusted CA certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrustStore {
    /// `ssl.truststore.location`.
    File(PathBuf),
    /// `ssl.truststore.certificates`.
    Inline(Secret),
    /// The CAs that the operating system trusts, or those in `SSL_CERT_FILE` and `SSL_CERT_DIR`.
    System,
}

/// The passwords of a key store and a trust store. A store ignores those that it does not need.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorePasswords {
    /// `ssl.keystore.password`.
    pub key_store: Option<Secret>,
    /// `ssl.key.password`.
    pub key: Option<Secret>,
    /// `ssl.truststore.password`.
    pub trust_store: Option<Secret>,
}

/// A client's TLS settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientTlsSettings {
    /// The key and certificates to present on request.
    pub keys: Option<KeyStore>,
    /// The trusted certificates, to which the server's certificate must chain.
    pub trust: TrustStore,
    /// The passwords of both stores.
    pub passwords: StorePasswords,
    /// False if `ssl.endpoint.identification.algorithm` is empty.
    pub verify_host_name: bool,
}

/// Whether clients must present a certificate (`ssl.client.auth`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// Clients are not asked for a certificate.
    #[default]
    None,
    /// A certificate is optional, but an invalid one is rejected.
    Requested,
    /// A certificate is required.
    Required,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsVersion {
    /// `TLSv1.2`.
    V1_2,
    /// `TLSv1.3`.
    V1_3,
}

impl TlsVersion {
    /// All supported versions.
    pub const ALL: [Self; 2] = [Self::V1_2, Self::V1_3];

    /// The version's name in Java.
    pub const fn name(self) -> &'static str {
        match self {
            Self::V1_2 => "TLSv1.2",
            Self::V1_3 => "TLSv1.3",
        }
    }
}

/// A listener's TLS settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// The listener's own key and certificates.
    pub keys: KeyStore,
    /// The CAs that client certificates must chain to.
    pub trust: Option<TrustStore>,
    /// The passwords of both stores.
    pub passwords: StorePasswords,
    /// Whether connections to other nodes verify the host name. False if `ssl.endpoint.identification.algorithm` is empty.
    pub verify_host_name: bool,
    /// Whether clients must present a certificate.
    pub client_auth: ClientAuth,
    /// `ssl.enabled.protocols`.
    pub versions: Vec<TlsVersion>,
    /// `ssl.cipher.suites`, by Java's names. Empty means all supported suites.
    pub cipher_suites: Vec<String>,
    /// `ssl.principal.mapping.rules`.
    pub principal_rules: String,
    /// The changes that are allowed in a renewed certificate.
    pub renewal: CertificateRenewalPolicy,
}

/// The ways in which a renewed certificate may differ from the previous one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CertificateRenewalPolicy {
    /// Whether the renewed certificate may have a different distinguished name (`ssl.allow.dn.changes`).
    pub may_change_name: bool,
    /// Whether the renewed certificate may omit subject alternative names of the previous one
    /// (`ssl.allow.san.changes`).
    pub may_drop_names: bool,
}

/// A node's settings for TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeTlsSettings {
    /// The node's own certificate, and the cluster's CA.
    pub tls: TlsSettings,
    /// The stage of the cluster's rolling migration from plaintext to TLS between nodes.
    pub step: PlaintextToTlsMigrationStage,
    /// This node's `node.id`, which must match the node id in its certificate.
    pub node_id: i32,
    /// The hosts that the node advertises to other nodes.
    pub hosts: Vec<String>,
}

/// The stage of a cluster's migration from plaintext to TLS (`ottla.internal.tls`). Each stage is one rolling restart,
/// so that all nodes can always reach each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PlaintextToTlsMigrationStage {
    /// The node accepts plaintext and TLS, and connects with plaintext.
    Accept,
    /// The node accepts plaintext and TLS, and connects with TLS.
    Dial,
    /// The node serves only nodes that present a certificate.
    #[default]
    Require,
}
