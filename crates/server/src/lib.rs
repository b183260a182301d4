//! The network server that brokers and controllers share: the listener, connection limits, and the HTTP routes for
//! health checks and metrics.
//!
//! This crate implements no Kafka or gRPC request. Each role mounts its own services on a listener.

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

pub mod http;
pub mod listener;
pub mod login_failures;
pub mod metric_names;
mod os;
