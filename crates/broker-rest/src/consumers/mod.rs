//! v2's consumers. An instance lives in the memory of its group's coordinator, and every broker forwards requests there, so a
//! load balancer needs no sticky routing. It holds positions, but no records.
//!
//! `forwarding` carries a request to `requests`, which finds the instance in `registry`. An instance's state is a `consumer`,
//! whose `positions` move with each `poll`, and move back if the `delivery` of the response failed.

mod consumer;
mod delivery;
mod forwarding;
mod offsets;
mod poll;
mod positions;
mod registry;
mod render;
mod requests;
mod settings;

pub(crate) use delivery::DeliveryLog;
pub use forwarding::add_forwarding;
pub(crate) use forwarding::forward;
pub(crate) use registry::InstanceRegistry;

/// The largest body of a consumer's request.
pub(crate) const REQUEST_BYTES: usize = 1 << 20;
