//! Tests of authentication and quotas against a whole broker.

mod client;
mod cluster;
mod delegation;
mod logins;
mod lost_access;
mod quotas;
