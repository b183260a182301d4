//! TLS settings.

mod settings;

pub use settings::{
    ClientAuth, ClientTlsSettings, KeyStore, NodeTlsSettings, Renewal, StorePasswords, TlsSettings, TlsStep,
    TlsVersion, TrustStore,
};
