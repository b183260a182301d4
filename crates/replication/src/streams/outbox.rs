//! Packs the partition updates that wait to be sent to a follower into messages.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::wire::{OutgoingMessage, PartitionUpdate, PartitionUpdateBody};

/// The least size with which the batches of one append count. Small ones can keep a shared buffer allocated.
const MIN_CHARGED_BYTES: usize = 1 << 10;
/// The maximum bytes of batches that are packed into one message.
const MESSAGE_BYTES: usize = 1 << 20;
/// A larger update begins a new message. A follower reads only whole messages, so the updates before it would wait for its transfer.
const LARGE_BYTES: usize = 256 << 10;
/// The maximum number of partition updates in one message.
const MESSAGE_UPDATES: usize = 4_096;
/// How long an update without batches is delayed, so that it can share a message with later updates. Every commit
/// advances the high watermark, and no producer waits for a follower to learn it. If sent immediately, such updates
/// would make up a third of all messages. Consumers that fetch from a follower see records up to this much later.
const LINGER: Duration = Duration::from_millis(5);

/// The queue of messages to one follower. Updates are sent in the order in which they were added.
#[derive(Debug, Default)]
pub(super) struct FollowerOutbox {
    messages: VecDeque<(OutgoingMessage, usize)>,
    bytes: usize,
    update_count: usize,
    /// The time until which sending is delayed so that updates can share a message. It is set only while the queue is
    /// not empty and its updates carry no batches.
    lingers_until: Option<Instant>,
    /// The number of updates in the last message. The next one probably has as many, and a list that grows copies them.
    last_update_count: usize,
}

impl FollowerOutbox {
    pub(super) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Whether a message is to be sent now.
    pub(super) fn is_due(&self) -> bool {
        !self.is_empty() && self.lingers_until.is_none()
    }

    /// The time at which [`FollowerOutbox::on_time`] makes a delayed message due.
    pub(super) fn lingers_until(&self) -> Option<Instant> {
        self.lingers_until
    }

    /// Returns the total size of the queued batches.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of queued updates.
    pub(super) fn update_count(&self) -> usize {
        self.update_count
    }

    pub(super) fn on_time(&mut self, now: Instant) {
        self.lingers_until.take_if(|until| *until <= now);
    }

    pub(super) fn push(&mut self, update: PartitionUpdate, now: Instant) {
        match update.content {
            PartitionUpdateBody::Positions if self.is_empty() => self.lingers_until = Some(now + LINGER),
            PartitionUpdateBody::Positions => {}
            _ => self.lingers_until = None,
        }
        let bytes = match &update.content {
            PartitionUpdateBody::Batches { batches, .. } => {
                let chunks = batches.chunks().iter();
                chunks.map(|chunk| chunk.len().max(MIN_CHARGED_BYTES)).sum()
            }
            _ => update.batch_bytes(),
        };
        let bytes = bytes + update.append_times.as_deref().map_or(0, <[u8]>::len);
        self.bytes += bytes;
        self.update_count += 1;
        match self.messages.back_mut() {
            Some((message, size))
                if bytes < LARGE_BYTES
                    && *size + bytes <= MESSAGE_BYTES
                    && message.updates.len() < MESSAGE_UPDATES =>
            {
                message.updates.push(update.into_wire());
                *size += bytes;
            }
            _ => {
                let expected = if self.messages.is_empty() {
                    self.last_update_count
                } else {
                    1
                };
                let mut updates = Vec::with_capacity(expected.next_power_of_two());
                updates.push(update.into_wire());
                let message = OutgoingMessage {
                    updates,
                    ..OutgoingMessage::default()
                };
                self.messages.push_back((message, bytes));
            }
        }
    }

    pub(super) fn push_heartbeat(&mut self) {
        let message = OutgoingMessage {
            heartbeat: true,
            ..OutgoingMessage::default()
        };
        self.messages.push_back((message, 0));
    }

    pub(super) fn pop(&mut self) -> Option<OutgoingMessage> {
        let (message, bytes) = self.messages.pop_front()?;
        self.bytes -= bytes;
        self.update_count -= message.updates.len();
        self.last_update_count = message.updates.len();
        Some(message)
    }
}

#[cfg(test)]
mod tests {
    use protocol::{LeaderEpoch, Offset, PartitionIndex, StreamGeneration, TopicId, TopicPartition};

    use super::*;

    fn update(content: PartitionUpdateBody) -> PartitionUpdate {
        PartitionUpdate {
            partition: TopicPartition::new(TopicId::random(), PartitionIndex(0)),
            generation: StreamGeneration(1),
            leader_epoch: LeaderEpoch(1),
            high_watermark: Offset::ZERO,
            log_start: Offset::ZERO,
            removal: storage::TombstoneRemovalBounds::default(),
            append_times: None,
            content,
        }
    }

    #[test]
    fn offset_updates_are_sent_with_the_next_batches_without_delaying_them() {
        let (mut outbox, now) = (FollowerOutbox::default(), Instant::now());
        outbox.push(update(PartitionUpdateBody::Positions), now);
        assert!(!outbox.is_due());
        let batches = PartitionUpdateBody::Batches {
            previous: Offset::ZERO,
            base: Offset::ZERO,
            batches: bytes::Bytes::from("batches").into(),
        };
        outbox.push(update(batches), now);
        outbox.push(update(PartitionUpdateBody::Positions), now);
        assert!(outbox.is_due());
        assert_eq!(outbox.pop().map(|message| message.updates.len()), Some(3));
    }

    #[test]
    fn offset_only_updates_are_sent_after_the_linger_time() {
        let (mut outbox, now) = (FollowerOutbox::default(), Instant::now());
        outbox.push(update(PartitionUpdateBody::Positions), now);
        outbox.push(update(PartitionUpdateBody::Positions), now + LINGER / 2);
        outbox.on_time(now + LINGER / 2);
        assert!(!outbox.is_due());
        outbox.on_time(now + LINGER);
        assert!(outbox.is_due());
    }
}
