//! TLS settings.

mod settings;

pub use settings::{
    CertificateRenewalPolicy, ClientAuth, ClientTlsSettings, KeyStore, NodeTlsSettings, StorePasswords,
    PlaintextToTlsMigrationStage, TlsSettings, TlsVersion, TrustStore,
};
