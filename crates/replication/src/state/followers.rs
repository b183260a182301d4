//! The progress of a leader's followers, by broker id.

use protocol::BrokerId;
use smallvec::SmallVec;

use super::FollowerProgress;

/// A map in the order of the ids. With three replicas it lies within the partition's state, because every acknowledgement
/// reads all of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Followers(SmallVec<(BrokerId, FollowerProgress), 2>);

impl Followers {
    /// Keeps the progress of those `ids` that are known, and begins that of the others with `new`.
    pub(super) fn assign(
        &mut self,
        ids: impl Iterator<Item = BrokerId>,
        new: impl Fn(BrokerId) -> FollowerProgress,
    ) {
        let known_or_new = |id| (id, self.get(id).cloned().unwrap_or_else(|| new(id)));
        self.0 = ids.map(known_or_new).collect();
        self.0.sort_unstable_by_key(|&(id, _)| id);
        self.0.dedup_by_key(|&mut (id, _)| id);
    }

    pub(super) fn get(&self, id: BrokerId) -> Option<&FollowerProgress> {
        self.iter().find(|&(other, _)| other == id).map(|found| found.1)
    }

    pub(super) fn get_mut(&mut self, id: BrokerId) -> Option<&mut FollowerProgress> {
        self.iter_mut()
            .find(|(other, _)| *other == id)
            .map(|found| found.1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (BrokerId, &FollowerProgress)> {
        self.0.iter().map(|(id, progress)| (*id, progress))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (BrokerId, &mut FollowerProgress)> {
        self.0.iter_mut().map(|(id, progress)| (*id, progress))
    }
}
