//! Client identity, clients' telemetry, and the quotas and memory budget that apply to them.

pub(crate) mod caller;
pub(crate) mod memory;
pub mod quotas;
pub mod telemetry;
