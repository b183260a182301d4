//! Repairs the damaged ranges of a replica in place, from other replicas, strays or the object store.
//!
//! Storage records each damaged range that it detects. A replica that has one runs a task (`task`), which asks the other
//! brokers (`peers`, `service`, `source`) and uses the first copy that agrees with its own log (`agreement`).

mod agreement;
mod attempt;
mod peers;
mod service;
mod skip;
mod source;
mod status;
mod task;

use std::sync::OnceLock;

use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

pub(crate) use peers::{PeerError, RepairPeers};
pub use service::RepairService;
pub use skip::SkipError;
pub(crate) use status::RepairTracker;
pub use status::{RepairState, ReplicaDamage, ReplicaIntegrity};

/// The size of one read for a repair, unless its first batch is larger.
const READ_BYTES: usize = 32 << 20;
/// The number of replicas that a broker repairs at a time, which limits the memory that repairs use.
const CONCURRENT_REPAIRS: usize = 2;

/// The state that the repairs of a broker share.
pub(crate) struct SharedRepairContext {
    /// Unset until the broker is connected to the others.
    pub(crate) peers: OnceLock<RepairPeers>,
    pub(crate) stop: CancellationToken,
    permits: Semaphore,
}

impl Default for SharedRepairContext {
    fn default() -> Self {
        Self {
            peers: OnceLock::new(),
            stop: CancellationToken::new(),
            permits: Semaphore::new(CONCURRENT_REPAIRS),
        }
    }
}

impl SharedRepairContext {
    pub(crate) fn peers(&self) -> Result<&RepairPeers, PeerError> {
        self.peers
            .get()
            .ok_or_else(|| PeerError::Failed("this broker is still starting".to_owned()))
    }
}
