//! The hasher of maps that are keyed by partition and used for every request.

use std::hash::{BuildHasher, RandomState};

use foldhash::{SharedSeed, fast::FoldHasher};

/// foldhash with a seed from the standard library's random keys. foldhash's own seeds come from memory addresses, with which
/// the simulator could not repeat the order of iteration.
#[derive(Clone, Debug)]
pub(crate) struct FastHasher(u64);

impl Default for FastHasher {
    fn default() -> Self {
        Self(RandomState::new().hash_one(()))
    }
}

impl BuildHasher for FastHasher {
    type Hasher = FoldHasher<'static>;

    fn build_hasher(&self) -> Self::Hasher {
        FoldHasher::with_seed(self.0, SharedSeed::global_fixed())
    }
}
