//! Tests of authentication and quotas against a whole broker.

mod client;
mod cluster;
mod delegation;
#[path = "../../../broker/tests/fake_controller/mod.rs"]
mod fake_controller;
mod logins;
mod lost_access;
mod quotas;
#[path = "../whole_broker/mod.rs"]
mod whole_broker;
