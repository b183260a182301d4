//! Key stores and certificates as keytool and OpenSSL make them for Kafka. The tests need both programs.

mod formats;
mod support;
mod verification;
