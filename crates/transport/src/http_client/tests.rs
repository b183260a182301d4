//! The client against a TLS server and a proxy on loopback.
