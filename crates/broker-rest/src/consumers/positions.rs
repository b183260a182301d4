//! An instance's progress in one partition.
//!
//! Records pass three stages. They are *returned* in a response, *delivered* once the broker that the client called confirms
//! that, and *processed* once the client asks for more. Only processed records are committed automatically.

use protocol::{LeaderEpoch, Offset, TopicName};

/// The offset of the next record, and the leader epoch of the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) offset: Offset,
    pub(super) epoch: Option<LeaderEpoch>,
}

impl Cursor {
    pub(super) fn at(offset: i64) -> Self {
        Self {
            offset: Offset(offset),
            epoch: None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Position {
    pub(super) topic: TopicName,
    /// The end of the returned records. `None` until the start is known.
    pub(super) returned: Option<Cursor>,
    delivered: Option<Cursor>,
    processed: Option<Cursor>,
    /// What the next automatic commit stores.
    pub(super) to_commit: Option<Cursor>,
    /// Whether the start comes from `auto.offset.reset`, because there is no committed offset or it is out of range.
    pub(super) needs_reset: bool,
    /// Whether the group had no committed offset when the instance looked for the start, and there was no commit or seek since.
    pub(super) is_new_to_group: bool,
    /// A start at the log's end that has yet to be committed. No record of the partition is returned until then.
    pub(super) start_to_commit: Option<Cursor>,
    /// The number of the round that last moved `returned`. The partition that has waited longest goes first in a response.
    pub(super) served_in: u64,
}

impl Position {
    pub(super) fn new(topic: TopicName) -> Self {
        Self {
            topic,
            returned: None,
            delivered: None,
            processed: None,
            to_commit: None,
            needs_reset: false,
            is_new_to_group: false,
            start_to_commit: None,
            served_in: 0,
        }
    }

    pub(super) fn start_at(&mut self, cursor: Cursor) {
        self.seek(cursor);
        self.processed = Some(cursor);
    }

    pub(super) fn seek(&mut self, cursor: Cursor) {
        (self.returned, self.delivered) = (Some(cursor), Some(cursor));
        (self.processed, self.to_commit, self.needs_reset) = (None, None, false);
        (self.is_new_to_group, self.start_to_commit) = (false, None);
    }

    /// Follows a truncated log. Unlike a client's seek, this leaves a start to be committed.
    pub(super) fn truncate(&mut self, cursor: Cursor) {
        let kept = (self.is_new_to_group, self.start_to_commit.and(Some(cursor)));
        self.seek(cursor);
        (self.is_new_to_group, self.start_to_commit) = kept;
    }

    pub(super) fn reset(&mut self) {
        *self = Self {
            needs_reset: true,
            is_new_to_group: self.is_new_to_group,
            ..Self::new(self.topic.clone())
        };
    }

    /// Applies the outcome of the last response.
    pub(super) fn settle(&mut self, is_delivered: bool) {
        if is_delivered {
            self.delivered = self.returned;
        } else {
            self.returned = self.delivered;
        }
    }

    pub(super) fn mark_processed(&mut self) {
        if self.processed != self.delivered {
            (self.processed, self.to_commit) = (self.delivered, self.delivered);
        }
    }

    pub(super) fn mark_committed(&mut self) {
        (self.to_commit, self.start_to_commit, self.is_new_to_group) = (None, None, false);
    }

    /// Whether the client may still be working on returned records.
    pub(super) fn is_in_use(&self) -> bool {
        self.returned != self.processed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_committed_only_after_they_were_delivered_and_processed() {
        let mut position = Position::new(TopicName::new("t").unwrap());
        position.start_at(Cursor::at(5));
        for (is_delivered, next, to_commit) in [(false, 5, None), (true, 9, Some(Cursor::at(9)))] {
            position.returned = Some(Cursor::at(9));
            assert!(position.is_in_use());
            position.settle(is_delivered);
            assert_eq!(
                (position.returned, position.to_commit),
                (Some(Cursor::at(next)), None)
            );
            position.mark_processed();
            assert_eq!(position.to_commit, to_commit);
        }
        position.seek(Cursor::at(2));
        assert_eq!(position.to_commit, None);
    }
}
