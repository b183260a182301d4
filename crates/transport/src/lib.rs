//! How connections are protected, and how one node reaches another.
//!
//! **Owns** TLS: certificates and keys as files or texts, their renewal while a node runs ([`ServerTls`],
//! [`ClientTls`]), what a certificate says of who shows it ([`Certificate`]), and the connections between the nodes of
//! a cluster ([`NodeTls`], [`Dialer`], [`Membership`]); and why a connection cannot be made ([`ConnectFailure`]).
//!
//! **Never** decides what a peer may do: it says who the peer is. Cryptography is rustls', with ring below it and
//! nothing else.

mod authority;
mod caller;
mod certificate;
mod client;
mod connect_failure;
mod connection_check;
mod dialer;
mod distinguished_name;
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
pub use caller::{Impostor, Membership, check_caller};
pub use certificate::{Certificate, NODE_URI, UnreadableCertificate};
pub use client::ClientTls;
pub use connect_failure::{ConnectFailure, TlsFailure};
pub use dialer::Dialer;
pub use last_read::LastRead;
pub use material::TlsError;
pub use node::NodeTls;
pub use own_process::own_process;
pub use problem::CertificateProblem;
pub use renewable::Renewed;
pub use server::ServerTls;
