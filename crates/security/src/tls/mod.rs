//! TLS settings.

mod settings;

pub use settings::{
    ClientAuth, KeyStore, NodeTlsSettings, Renewal, TlsSettings, TlsStep, TlsVersion, TrustStore,
};
