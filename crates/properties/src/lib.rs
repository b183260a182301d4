//! Kafka's configuration file formats, which nodes, commands and `kafka-client` all read.
//!
//! **Owns** client properties files ([`client_file`]), the lookup of JAAS files ([`jaas_file`]), config providers
//! ([`providers`]) and `host:port` values ([`address`]).
//!
//! **Never** opens a socket. All reads are blocking.

pub mod address;
pub mod client_file;
pub mod jaas_file;
pub mod librdkafka;
pub mod providers;
