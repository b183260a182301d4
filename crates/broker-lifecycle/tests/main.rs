//! The integration tests. They are modules of one binary, because each further binary adds to the build time.

#[path = "../../broker/tests/fake_controller/mod.rs"]
mod fake_controller;
mod lifecycle;
mod security;
mod whole_broker;
