//! Client quotas: who may use how much of a broker.

mod bucket;
mod entity;
mod limit;
mod usage;
mod windows;

pub use bucket::Bucket;
pub use entity::{InvalidQuota, QuotaEntity, QuotaKey, QuotaName, QuotaSet};
pub use limit::{Limit, QuotaScope, connection_rate, limit};
pub use usage::{Given, Usage};
pub use windows::{WINDOW, WINDOWS, Windows};
