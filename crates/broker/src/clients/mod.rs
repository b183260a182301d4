//! Client identity, and the quotas and memory budget that apply to clients.

pub(crate) mod caller;
pub(crate) mod memory;
pub mod quotas;
