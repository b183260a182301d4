//! Who may do how much at the socket of a whole broker: logins, and quotas.

mod client;
mod cluster;
#[path = "../fake_controller/mod.rs"]
mod fake_controller;
mod logins;
mod lost_access;
mod quotas;
#[path = "../whole_broker/mod.rs"]
mod whole_broker;
