//! TLS settings.

mod settings;

pub use settings::{
    CertificateRenewalPolicy, ClientAuth, ClientTlsSettings, KeyStore, NodeTlsSettings,
    PlaintextToTlsMigrationStage, StorePasswords, TlsSettings, TlsVersion, TrustStore,
};
