//! TLS and connections between nodes.
//!
//! **Owns** TLS: certificates and keys from files or inline PEM, their renewal while a node runs ([`ServerTls`],
//! [`ClientTls`]), the identity in a certificate ([`Certificate`]), connections between nodes ([`NodeTls`], [`Dialer`],
//! [`Membership`]), and the diagnosis of failed connections ([`ConnectFailure`]).
//!
//! **Never** authorizes a peer; it only authenticates it. All cryptography comes from rustls with ring.

mod authority;
mod caller;
mod certificate;
mod client;
mod connect_failure;
mod connection_check;
mod dialer;
mod distinguished_name;
mod host_port;
mod last_read;
mod material;
mod node;
mod own_process;
mod problem;
mod rejected_client;
mod renewable;
mod server;
mod source;
mod validation;

pub use authority::{Authority, AuthorityError, Holder, Issued};
pub use caller::{Membership, NodeIdMismatch, check_caller};
pub use certificate::{Certificate, NODE_URI, UnreadableCertificate};
pub use client::ClientTls;
pub use connect_failure::{ConnectFailure, TlsFailure};
pub use dialer::Dialer;
pub use host_port::HostPort;
pub use last_read::LastRead;
pub use material::TlsError;
pub use node::NodeTls;
pub use own_process::own_process;
pub use problem::CertificateProblem;
pub use renewable::Renewed;
pub use server::ServerTls;
