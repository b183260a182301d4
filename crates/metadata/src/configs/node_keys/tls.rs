//! The node keys for TLS.

use crate::configs::UpdateMode::ReadOnly;
use crate::configs::ValidValues::{NonEmpty, OneOf};
use crate::configs::key::{NoDefault, NodeKey, config_keys};

config_keys! {
    NodeKey, ReadOnly;

    /// The node's stage in a migration to TLS between nodes. It applies if `listener.security.protocol.map` maps the
    /// internal listener to SSL. `accept`: the node accepts plaintext and TLS, and connects in plaintext. `dial`: it
    /// accepts both, and connects with TLS. `require`: it serves only nodes that present a certificate. If the key is
    /// set, the node needs a node certificate, and does not fall back to an ordinary one.
    OTTLA_INTERNAL_TLS: String =
        string("ottla.internal.tls").default("require").valid(OneOf(&["accept", "dial", "require"]));

    /// Whether a renewed certificate may have a different distinguished name.
    SSL_ALLOW_DN_CHANGES: bool = boolean("ssl.allow.dn.changes").default("false");

    /// Whether a renewed certificate may omit subject alternative names that the previous certificate had.
    SSL_ALLOW_SAN_CHANGES: bool = boolean("ssl.allow.san.changes").default("false");

    /// The enabled cipher suites, by their Java names. By default, all supported suites are enabled. Unsupported suites
    /// are skipped with a warning if a supported one remains.
    SSL_CIPHER_SUITES: String = list("ssl.cipher.suites").default("");

    /// Whether clients must present a certificate. On a SASL_SSL listener, it applies only if set as
    /// `listener.name.NAME.ssl.client.auth`.
    SSL_CLIENT_AUTH: String =
        string("ssl.client.auth").default("none").valid(OneOf(&["required", "requested", "none"]));

    /// The enabled TLS versions. Versions before TLSv1.2 are skipped with a warning if TLSv1.2 or TLSv1.3 remains.
    SSL_ENABLED_PROTOCOLS: String = list("ssl.enabled.protocols").default("TLSv1.2,TLSv1.3").valid(NonEmpty);

    /// Whether a node checks that another node's certificate names the host that it connected to. An empty value
    /// disables the check.
    SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: String =
        string("ssl.endpoint.identification.algorithm").default("https");

    /// The password of the private key. By default, `ssl.keystore.password` is used.
    SSL_KEY_PASSWORD: NoDefault = password("ssl.key.password");

    /// The certificate chain for `ssl.keystore.key`, in PEM format.
    SSL_KEYSTORE_CERTIFICATE_CHAIN: NoDefault = password("ssl.keystore.certificate.chain");

    /// The private key in PEM format (PKCS #8), as an alternative to `ssl.keystore.location`.
    SSL_KEYSTORE_KEY: NoDefault = password("ssl.keystore.key");

    /// The path of a JKS, PKCS12 or PEM file with the private key and the certificate chain. The file is reloaded when
    /// it changes.
    SSL_KEYSTORE_LOCATION: NoDefault = string("ssl.keystore.location");

    /// The password of a JKS or PKCS12 key store.
    SSL_KEYSTORE_PASSWORD: NoDefault = password("ssl.keystore.password");

    /// The key store's format: JKS, PKCS12 or PEM. Ottla detects the format from the content, so any of the three opens
    /// all of them.
    SSL_KEYSTORE_TYPE: String = string("ssl.keystore.type").default("JKS");

    /// Rules that map a certificate's distinguished name to a user name, as `RULE:pattern/replacement/[LU]`. The first
    /// matching rule applies. `DEFAULT` uses the whole distinguished name.
    SSL_PRINCIPAL_MAPPING_RULES: String = string("ssl.principal.mapping.rules").default("DEFAULT");

    /// The trusted CA certificates in PEM format, as an alternative to `ssl.truststore.location`.
    SSL_TRUSTSTORE_CERTIFICATES: NoDefault = password("ssl.truststore.certificates");

    /// The path of a JKS, PKCS12 or PEM file with the certificates that peers are verified against. The file is
    /// reloaded when it changes.
    SSL_TRUSTSTORE_LOCATION: NoDefault = string("ssl.truststore.location");

    /// The password of a JKS or PKCS12 trust store. Without it, a JKS store is read without checking its integrity.
    SSL_TRUSTSTORE_PASSWORD: NoDefault = password("ssl.truststore.password");

    /// The trust store's format: JKS, PKCS12 or PEM. Ottla detects the format from the content, so any of the three
    /// opens all of them.
    SSL_TRUSTSTORE_TYPE: String = string("ssl.truststore.type").default("JKS");
}
