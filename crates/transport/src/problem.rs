//! The problems that a certificate can have, each with its remedy.

use protocol::BrokerId;
use rustls::CertificateError;

use crate::NODE_URI;

/// Why a certificate cannot be used. It is displayed as a clause that follows the certificate's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateProblem {
    /// The certificate has expired according to this machine's clock.
    #[error("expired on {0}: replace it with a renewed certificate, or correct this machine's clock")]
    Expired(String),
    /// The certificate is not valid yet according to this machine's clock.
    #[error("is not valid before {0}: wait until then, or correct this machine's clock")]
    NotValidYet(String),
    /// The signature algorithm is not supported. It is usually SHA-1, the default of old versions of OpenSSL and
    /// keytool.
    #[error(
        "is signed with an obsolete or unsupported algorithm: issue it and its intermediates again with SHA-256"
    )]
    UnsupportedSignature,
    /// The private key belongs to no certificate of the key store.
    #[error(
        "does not match the private key: store the certificate together with the key that it was issued for"
    )]
    KeyMismatch,
    /// The private key is damaged or has a type that the ring crypto library cannot sign with.
    #[error(
        "has a private key that is damaged or of an unsupported type: issue it for an RSA key of 2048 to 4096 bits, or a \
         P-256, P-384 or Ed25519 key (`keytool -genkeypair` needs `-keyalg RSA` or `-keyalg EC`)"
    )]
    UnsupportedKey,
    /// The certificate does not identify this node: it has no node URI, another node's URI, or several.
    #[error(
        "must have {NODE_URI}{expected} as its only node URI among the alternative names, and has {found}: use this node's \
         own certificate, or make one with `ottla certificates issue --node {expected}`"
    )]
    WrongNode {
        /// This node's id.
        expected: BrokerId,
        /// The `ottla://node/` URIs in the certificate's alternative names.
        found: String,
    },
    /// An extended key usage is missing.
    #[error("lacks the extended key usage {0}: issue it again with that usage")]
    MissingUsage(&'static str),
    /// The key usage does not allow signing a handshake.
    #[error("lacks the key usage digitalSignature: issue it again with that usage")]
    CannotSign,
    /// The certificate does not chain to a CA in the trust store.
    #[error(
        "is issued by {issuer:?}, which does not chain to a CA in {trust_store}: add the intermediate certificates to the key \
         store, or use a certificate of a trusted CA. To change the CA, keep both CAs in the trust store until all certificates \
         are replaced"
    )]
    Untrusted {
        /// The issuer's distinguished name.
        issuer: String,
        /// The trust store's file path, or the configuration key that holds it inline.
        trust_store: String,
    },
    /// The issuer is in the trust store, but is only pinned.
    #[error(
        "is issued by {issuer:?}, which is in {trust_store} but is not a CA, so it cannot issue others: issue that certificate again \
         with the same subject and key, and with basicConstraints=CA:TRUE and keyUsage=keyCertSign, and replace it in every trust \
         store. The certificates that it has issued stay valid"
    )]
    IssuerIsNoAuthority {
        /// The issuer's distinguished name.
        issuer: String,
        /// The trust store's file path, or the configuration key that holds it inline.
        trust_store: String,
    },
    /// A client listener's renewed certificate does not chain to a CA in the trust store, although the previous
    /// certificate did.
    #[error(
        "is issued by {issuer:?}, which does not chain to a CA in {trust_store}, unlike the certificate that it \
         should replace: use a certificate from a CA in that trust store, with its intermediate certificates, or \
         restart the node if clients trust the new CA"
    )]
    OtherAuthority {
        /// The issuer's distinguished name.
        issuer: String,
        /// The trust store's file path, or the configuration key that holds it inline.
        trust_store: String,
    },
    /// The renewed key store lacks the issuer's certificate, which the previous key store included.
    #[error(
        "is not signed by any certificate in its key store: append the certificate of its issuer {0:?} that the CA \
         delivered with it, because an older issuer certificate with the same name may have a different key"
    )]
    MissingIntermediate(String),
    /// The renewed certificate has a different distinguished name than the current one.
    #[error(
        "has a different subject from the current certificate, {0:?}: issue it for that subject, or set \
         ssl.allow.dn.changes=true and restart"
    )]
    OtherSubject(String),
    /// The renewed certificate lacks some of the current certificate's alternative names.
    #[error(
        "no longer has the alternative names {0}: issue it with these names, or set \
     ssl.allow.san.changes=true and restart"
    )]
    MissingNames(String),
    /// The certificate is not valid for a host at which other nodes connect to this node, so they would reject it.
    #[error(
        "is not valid for {0}, the host at which other nodes connect to this node: issue it with that \
     alternative name"
    )]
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
