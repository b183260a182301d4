//! TLS and connections between nodes.
//!
//! **Owns** TLS: certificates and keys from JKS, PKCS12 and PEM stores, their renewal while a node runs ([`ServerTls`],
//! [`ClientTls`]), the identity in a certificate ([`Certificate`]), connections between nodes ([`NodeSecurity`], [`Dialer`],
//! [`PeerCertificateIdentity`]), the diagnosis of failed connections ([`ConnectFailure`]), and the HTTP clients for other
//! services ([`http_client`]).
//!
//! **Never** authorizes a peer; it only authenticates it. Connections use only rustls with ring; RustCrypto decrypts stores.

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod authority;
mod caller;
mod certificate;
mod client;
mod connect_failure;
mod connection_check;
mod dialer;
mod distinguished_name;
mod host_addresses;
mod host_port;
pub mod http_client;
mod keys;
mod last_read;
mod listener_stores;
mod material;
mod node;
pub mod node_login;
mod node_security;
mod own_process;
mod peer_channel;
mod pem_export;
mod pool;
mod problem;
mod process_secret;
mod read_ahead;
mod rejected_client;
mod rejected_files;
mod renewable;
mod server;
mod setup;
mod source;
mod store;
mod traffic;
mod trust;
mod validation;

pub use authority::{AuthorityError, CertificateAuthority, CertificateSubject, IssuedCertificate};
pub use caller::{NodeIdMismatch, PeerCertificateIdentity, check_caller};
pub use certificate::{Certificate, NODE_URI, UnreadableCertificate};
pub use client::{ClientTls, HealthCheckTls};
pub use connect_failure::{ConnectFailure, TlsFailure};
pub use dialer::Dialer;
pub use host_port::HostPort;
pub use last_read::LastReadTime;
pub use listener_stores::{
    ListenerStores, STORE_KEYS, StoreChangeError, StoreChanges, listener_of_store_key,
};
pub use material::{TlsError, cipher_suite_names};
pub use node::NodeTls;
pub use node_security::{InterNodeListenerSecurity, NodeAuthentication, NodeSecurity, NodeSecurityError};
pub use own_process::{describe_process, own_process};
pub use peer_channel::{PeerChannel, PeerConnection};
pub use pem_export::{key_store_as_pem, trust_store_as_pem};
pub use problem::CertificateProblem;
pub use process_secret::ProcessSecret;
pub use read_ahead::ReadAheadStream;
pub use rejected_files::report_rejected_files;
pub use renewable::ReloadOutcome;
pub use server::ServerTls;
pub use store::{CertificateStoreError, StoreContents};
pub use traffic::{ROUND_TRIP_TIMEOUT, Traffic};
