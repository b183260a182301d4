//! The problems that a certificate can have, each with its remedy.

use protocol::BrokerId;
use rustls::CertificateError;

use crate::NODE_URI;

/// Why a certificate cannot be used. It is displayed as a clause that follows the certificate's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateProblem {
    /// The certificate is not valid yet according to this machine's clock.
    #[error("expired on {0}: replace it with a renewed certificate, or correct this machine's clock")]
    Expired(String),
    /// The certificate is not valid yet according to this machine's clock.
    #[error("is not valid before {0}: wait until then, or correct this machine's clock")]
    NotValidYet(String),
    /// Usually SHA-1, the default of old versions of OpenSSL and keytool.
    #[error(
        "is signed with an obsolete or unsupported algorithm: issue it and its intermediates again with SHA-256"
    )]
    UnsupportedSignature,
    /// The private key belongs to no certificate of the key store.
    #[error(
        "does not match the private key: store the certificate together with the key that it was issued for"
    )]
    KeyMismatch,
    /// ring cannot sign with the key.
    #[error(
        "has a private key that is damaged or of an unsupported type: issue it for an RSA key of 2048 to 4096 bits, or a \
         P-256, P-384 or Ed25519 key (`keytool -genkeypair` needs `-keyalg RSA` or `-keyalg EC`)"
    )]
    UnsupportedKey,
    /// It names no node, another one, or several.
    #[error(
        "must have {NODE_URI}{expected} as its only node URI among the alternative names, and has {found}: use this node's \
         own certificate, or make one with `ottla certificates issue --node {expected}`"
    )]
    WrongNode {
        /// This node.
        expected: BrokerId,
        /// The node URIs that it has.
        found: String,
    },
    /// An extended key usage is missing.
    #[error("lacks the extended key usage {0}: issue it again with that usage")]
    MissingUsage(&'static str),
    /// Its chain leads to no CA of the trust store.
    #[error(
        "is issued by {issuer:?}, which does not lead to a CA in {trust_store}: add the intermediate certificates to the key \
         store, or use a certificate of a trusted CA. To change the CA, keep both CAs in the trust store until all certificates \
         are replaced"
    )]
    Untrusted {
        /// The issuer's distinguished name.
        issuer: String,
        /// The file, or the configuration key.
        trust_store: String,
    },
    /// The trust store vouched for a client listener's previous certificate, and does not for this one.
    #[error(
        "is issued by {issuer:?}, which does not lead to a CA in {trust_store} as the current certificate does: use a \
         certificate of that CA with its intermediate certificates, or restart the node if clients trust the new CA"
    )]
    OtherAuthority {
        /// The issuer's distinguished name.
        issuer: String,
        /// The file, or the configuration key.
        trust_store: String,
    },
    /// The previous key store had its certificate's issuer, and this one does not.
    #[error(
        "is not signed by any certificate in its key store: append the certificate of its issuer {0:?} that the CA delivered \
         with it, since an earlier one of that name may have another key"
    )]
    MissingIntermediate(String),
    /// The distinguished name has changed.
    #[error(
        "has another subject than the current certificate, {0:?}: issue it for that subject, or set \
         ssl.allow.dn.changes=true and restart"
    )]
    OtherSubject(String),
    /// Alternative names of the current certificate are missing.
    #[error("is no longer for {0}: issue it with these names, or set ssl.allow.san.changes=true and restart")]
    MissingNames(String),
    /// Other nodes would reject it.
    #[error("is not for {0}, where other nodes connect to this one: issue it with that alternative name")]
    MissingHost(String),
    /// Anything else, with rustls' reason.
    #[error(
        "cannot be verified ({0}): issue it again as an end-entity certificate (CA:FALSE) of a trusted CA"
    )]
    Invalid(String),
}

impl CertificateProblem {
    /// Explains why rustls rejected a chain.
    pub(crate) fn of_chain(error: &rustls::Error, issuer: &str, trust_store: String) -> Self {
        match error {
            // A CA of the same name with another key shows as a bad signature.
            rustls::Error::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature,
            ) => Self::Untrusted {
                issuer: issuer.to_owned(),
                trust_store,
            },
            rustls::Error::InvalidCertificate(CertificateError::UnsupportedSignatureAlgorithmContext {
                ..
            }) => Self::UnsupportedSignature,
            other => Self::Invalid(other.to_string()),
        }
    }
}
