//! Client quotas, which limit a client's use of a broker.

mod bucket;
mod entity;
mod limit;
mod usage;
mod windows;

pub use bucket::MutationTokenBucket;
pub use entity::{InvalidQuota, QuotaEntity, QuotaEntityName, QuotaKey, QuotaSet};
pub use limit::{EffectiveQuota, QuotaScope, connection_rate, limit};
pub use usage::{QuotaUsage, ThrottleDecision};
pub use windows::{RateWindows, WINDOW, WINDOWS};
