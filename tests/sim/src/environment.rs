//! The slowness that lasts for a whole run. The nodes get no setting for it, but the clients and the checks wait longer.

use std::{sync::OnceLock, time::Duration};

use clap::ValueEnum;
use rand::{RngExt, rngs::StdRng};

use crate::{os::kernel, report};

/// How many times longer the clients and the checks wait in a slow environment.
const SLOW_SCALE: u32 = 4;

static CURRENT: OnceLock<Environment> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Environment {
    /// Only faults make anything slow.
    Fast,
    /// Every name lookup takes 5 s.
    SlowLookups,
    /// Every sync takes 500 ms.
    SlowSyncs,
    /// Every round trip between two machines takes 300 ms.
    SlowLinks,
}

impl Environment {
    pub(crate) const SLOW: [Self; 3] = [Self::SlowLookups, Self::SlowSyncs, Self::SlowLinks];

    /// Makes this the run's environment. Unless `is_at_limit`, half of the runs get only a part of its delay.
    pub(crate) fn apply(self, is_at_limit: bool, rng: &mut StdRng) {
        CURRENT.get_or_init(|| self);
        let mut delay = |limit_ms: u64| {
            let least_ms = if is_at_limit || rng.random() {
                limit_ms
            } else {
                limit_ms / 10
            };
            Duration::from_millis(rng.random_range(least_ms..=limit_ms))
        };
        let delays = kernel(|kernel| {
            match self {
                Self::Fast => {}
                Self::SlowLookups => kernel.lookup_time = delay(5_000),
                Self::SlowSyncs => kernel.sync_delay = delay(500),
                Self::SlowLinks => kernel.network.round_trip = delay(300),
            }
            kernel.lookup_time + kernel.sync_delay + kernel.network.round_trip
        });
        if is_slow() {
            tracing::warn!("the environment has {self:?} of {delays:?}");
            report::count(format!("{self:?}"), 1);
        }
    }
}

pub(crate) fn is_slow() -> bool {
    CURRENT.get().is_some_and(|&current| current != Environment::Fast)
}

/// Adapts a time that suits the fast environment to this run's.
pub(crate) fn scaled(time: Duration) -> Duration {
    if is_slow() { time * SLOW_SCALE } else { time }
}

/// Like [`scaled`], for a request's field or a setting.
pub(crate) fn scaled_ms(milliseconds: u64) -> i32 {
    scaled(Duration::from_millis(milliseconds)).as_millis() as i32
}
