//! The Kafka wire protocol on the client port. Responses are sent in request order.
//!
//! Each [`connection`] is one task. It splits the stream into frames (`frame`, `frames`), validates them with the
//! protocol guard, and passes each request to its handler (`dispatch`). `handlers` has one file per API. ApiVersions
//! responses are built from the table in [`api`].

#![cfg_attr(
    not(test),
    warn(clippy::disallowed_methods, clippy::allow_attributes_without_reason)
)]

mod admin;
pub mod api;
mod audit;
mod authorized_operations;
mod cluster_view;
mod config_resource;
pub mod connection;
mod dispatch;
mod fetch_encoder;
mod frame;
mod frames;
mod group_call;
mod handlers;
mod in_flight;
mod known_codes;
pub mod listener;
mod login;
mod os;
mod refusals;
mod rejected_batches;
mod request;
mod response_writer;
mod share_responses;
mod throttle;
mod topic_ref;
mod turn_away;

pub(crate) use request::{EncodedResponse, RequestContext};
