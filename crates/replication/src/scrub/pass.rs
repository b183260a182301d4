//! The order of the scrubber's reads. Pure.

use protocol::{Offset, TopicPartition};

/// One pass over the replicas that existed when it began, in ascending order.
#[derive(Debug)]
pub(super) struct ScrubPass {
    replicas: Vec<TopicPartition>,
    done: usize,
    from: Offset,
    until: Option<Offset>,
}

impl ScrubPass {
    /// Begins a pass, or continues one at `position`.
    pub(super) fn new(mut replicas: Vec<TopicPartition>, position: Option<(TopicPartition, Offset)>) -> Self {
        replicas.sort_unstable();
        let (done, from) = match position.map(|(tp, offset)| (replicas.binary_search(&tp), offset)) {
            Some((Ok(at), offset)) => (at, offset),
            Some((Err(next), _)) => (next, Offset::ZERO),
            None => (0, Offset::ZERO),
        };
        Self {
            replicas,
            done,
            from,
            until: None,
        }
    }

    /// Returns where the next read starts, or `None` if the pass is complete.
    pub(super) fn position(&self) -> Option<(TopicPartition, Offset)> {
        self.replicas.get(self.done).map(|&tp| (tp, self.from))
    }

    /// Returns the current replica's log end offset as of its first read. Producers may be faster than the scrubber.
    pub(super) fn end_of_replica(&mut self, log_end: Offset) -> Offset {
        *self.until.get_or_insert(log_end)
    }

    /// Continues at `next`, or with the next replica.
    pub(super) fn advance(&mut self, next: Option<Offset>) {
        match next {
            Some(next) => self.from = next,
            None => (self.done, self.from, self.until) = (self.done + 1, Offset::ZERO, None),
        }
    }

    /// Returns the number of finished replicas and of all replicas.
    pub(super) fn progress(&self) -> (usize, usize) {
        (self.done, self.replicas.len())
    }
}

#[cfg(test)]
mod tests {
    use protocol::{PartitionIndex, TopicId};
    use storage::format::scrub_checkpoint::ScrubCheckpoint;

    use super::*;

    fn replicas() -> [TopicPartition; 3] {
        let topic = TopicId::random();
        [0, 1, 2].map(|index| TopicPartition::new(topic, PartitionIndex(index)))
    }

    #[test]
    fn a_pass_continues_at_its_checkpoint_even_if_that_replica_is_gone() {
        let [a, b, c] = replicas();
        let dir = tempfile::tempdir().expect("a directory");
        let stored = ScrubCheckpoint {
            position: Some((b, Offset(70))),
            last_pass_ms: Some(5),
        };
        stored.store(dir.path()).expect("stored");
        assert_eq!(ScrubCheckpoint::load(dir.path()), Some(stored));
        let pass = ScrubPass::new(vec![c, b, a], stored.position);
        assert_eq!((pass.position(), pass.progress()), (stored.position, (1, 3)));
        assert_eq!(
            ScrubPass::new(vec![c, a], stored.position).position(),
            Some((c, Offset::ZERO))
        );
        assert_eq!(ScrubPass::new(vec![a], stored.position).position(), None);
    }

    #[test]
    fn a_growing_log_does_not_prolong_the_pass() {
        let mut pass = ScrubPass::new(replicas().to_vec(), None);
        assert_eq!(pass.end_of_replica(Offset(100)), Offset(100));
        pass.advance(Some(Offset(50)));
        assert_eq!(pass.end_of_replica(Offset(900)), Offset(100));
        pass.advance(None);
        assert_eq!(pass.end_of_replica(Offset(7)), Offset(7));
    }
}
