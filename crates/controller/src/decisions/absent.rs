//! Placeholder directory ids. In a partition's record, a placeholder represents a log directory that the broker does
//! not have, and reserves the replica's assignment until the directory returns.
//!
//! A placeholder encodes the directory and the broker epoch in which it was last used, because a stale copy has the
//! same directory id and must not be accepted. No real directory has such an id, so every node, including older
//! releases, treats it as offline: the replica is neither elected nor rebuilt.
//!
//! ```text
//! bytes   0..6                    6..8                                  8..16
//!         broker epoch, all       F0 F0: missing, and to be replaced    the last half of
//!         ones: unknown           F0 F1: on a possibly repairable disk  the directory's id
//! ```

use protocol::{BrokerEpoch, DirectoryId};
use uuid::Uuid;

/// The bit position of the tag that marks a directory id as a placeholder. The tag overlaps the field in which random
/// UUIDs store their version, 4.
const TAG_AT: u32 = 64;
const TAG: u128 = 0xF0F0;
const MAY_BE_REPAIRED: u128 = 1;
const EPOCH_AT: u32 = 80;
/// The broker epoch value that means "unknown" in the placeholder id for a missing log directory. If that directory
/// reappears, it is accepted whatever broker epoch it was last used in.
const NOT_KNOWN: u64 = (1 << 48) - 1;

/// The placeholder id for a missing log `directory` that was last used in broker epoch `epoch`, if that is known. An id
/// that is already a placeholder keeps its directory and epoch.
pub(super) fn absent(directory: DirectoryId, epoch: Option<BrokerEpoch>) -> DirectoryId {
    if is_absent(directory) {
        return DirectoryId(Uuid::from_u128(
            directory.0.as_u128() & !(MAY_BE_REPAIRED << TAG_AT),
        ));
    }
    let epoch = epoch.map_or(NOT_KNOWN, |epoch| epoch.get().unsigned_abs() & NOT_KNOWN);
    let id = u128::from(epoch) << EPOCH_AT | TAG << TAG_AT | u128::from(half(directory));
    DirectoryId(Uuid::from_u128(id))
}

/// The placeholder for a log directory that its broker has not registered yet. Any directory whose id has the same last
/// half as `directory` takes its place.
pub fn awaited_directory(directory: DirectoryId) -> DirectoryId {
    absent(DirectoryId(Uuid::from_u64_pair(0, half(directory))), None)
}

/// Like [`absent`], but for a log directory that may be on a disk which the broker currently cannot use.
pub(super) fn unusable(directory: DirectoryId, epoch: Option<BrokerEpoch>) -> DirectoryId {
    let id = absent(directory, epoch).0.as_u128() | MAY_BE_REPAIRED << TAG_AT;
    DirectoryId(Uuid::from_u128(id))
}

/// Whether the id is a placeholder for a missing directory.
pub(super) fn is_absent(id: DirectoryId) -> bool {
    id.0.as_u128() >> TAG_AT & 0xFFFF & !MAY_BE_REPAIRED == TAG
}

/// Whether `id` is a placeholder for a missing log directory whose replica should be rebuilt in another directory as
/// soon as the partition has a leader to copy from.
pub(super) fn is_to_be_replaced(id: DirectoryId) -> bool {
    id.0.as_u128() >> TAG_AT & 0xFFFF == TAG
}

/// Whether `id` is the placeholder that the metadata stores for the missing log `directory`, whatever broker epoch it
/// contains.
pub(super) fn is_placeholder_for(id: DirectoryId, directory: DirectoryId) -> bool {
    is_absent(id) && half(id) == half(directory)
}

/// The broker epoch in which a missing log directory was last used, read from the placeholder id that stands for it.
pub(super) fn last_epoch(id: DirectoryId) -> Option<BrokerEpoch> {
    let epoch = u64::try_from(id.0.as_u128() >> EPOCH_AT).ok();
    let epoch = epoch.filter(|&epoch| epoch != NOT_KNOWN)?;
    i64::try_from(epoch).ok().map(BrokerEpoch)
}

fn half(id: DirectoryId) -> u64 {
    id.0.as_u64_pair().1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholder_ids_differ_from_real_directory_ids() {
        let (directory, other) = (DirectoryId::random(), DirectoryId::random());
        assert!(!is_absent(directory) && !is_absent(DirectoryId::ZERO));
        for epoch in [None, Some(BrokerEpoch(0)), Some(BrokerEpoch(1 << 40))] {
            let (missing, broken) = (absent(directory, epoch), unusable(directory, epoch));
            for id in [missing, broken] {
                assert!(is_absent(id) && is_placeholder_for(id, directory) && !is_placeholder_for(id, other));
                assert_eq!(last_epoch(id), epoch);
            }
            assert!(is_to_be_replaced(missing) && !is_to_be_replaced(broken));
            assert_eq!(
                absent(broken, Some(BrokerEpoch(7))),
                missing,
                "the state that is waited for stays"
            );
            assert_eq!(unusable(missing, None), broken);
        }
    }
}
