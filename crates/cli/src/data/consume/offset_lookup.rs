//! Looks up the offsets at which `ottla consume` starts and stops.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};

use super::{ConsumeArgs, EndPosition, LOOKUP_TIMEOUT, OffsetCommitPolicy, PrintingConsumerContext};

/// The offsets at which the command stops.
pub(super) struct FixedEnds {
    pub(super) offsets: BTreeMap<i32, i64>,
    /// The partitions whose end is behind an open transaction. The consumer reports an earlier end until that is decided.
    awaited: BTreeSet<i32>,
}

impl FixedEnds {
    /// A partition that still has records to print once a transaction is decided.
    pub(super) fn awaited_partition(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
    ) -> anyhow::Result<Option<i32>> {
        let positions = offsets_by_partition(&consumer.position()?);
        Ok(self.awaited.iter().copied().find(|partition| {
            !consumer.context().is_finished(*partition)
                && positions.get(partition) < self.offsets.get(partition)
        }))
    }
}

impl ConsumeArgs {
    /// A second client, whose end offsets include the records that wait for a delivery delay.
    fn monitor(&self, mut config: ClientConfig) -> anyhow::Result<BaseConsumer<PrintingConsumerContext>> {
        let context = PrintingConsumerContext::new(self.record_format()?, OffsetCommitPolicy::None);
        let monitor: BaseConsumer<_> = config
            .set("client.id", "ottla-monitor")
            .remove("group.id")
            .create_with_context(context)
            .context("cannot create a client for the end offsets")?;
        // The library asks for its first token by an event.
        drop(monitor.poll(Duration::ZERO));
        Ok(monitor)
    }

    /// Resolves the positions that count from the end. The consumer's own end would precede the records that wait for a delay.
    pub(super) fn resolve_ends(&self, assignment: &mut TopicPartitionList) -> anyhow::Result<()> {
        let (starts, mut ends) = (assignment.to_topic_map(), TopicPartitionList::new());
        for ((topic, partition), start) in &starts {
            if matches!(start, Offset::End | Offset::OffsetTail(_)) {
                ends.add_partition_offset(topic, *partition, Offset::End)?;
            }
        }
        if ends.count() == 0 {
            return Ok(());
        }
        for (place, end) in offsets_at_times(&self.monitor(self.config()?)?, ends)?.to_topic_map() {
            let start = match (starts[&place], end) {
                (Offset::OffsetTail(count), Offset::Offset(end)) => Offset::Offset((end - count).max(0)),
                _ => end,
            };
            assignment.set_partition_offset(&place.0, place.1, start)?;
        }
        Ok(())
    }

    /// The end offset of each partition, or the offset of `--until` if that is lower. If an open transaction holds back records
    /// from before an end time, their partition ends at its high watermark.
    pub(super) fn end_offsets(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
    ) -> anyhow::Result<FixedEnds> {
        let partitions = self.partitions(consumer, &self.topics[0], "--bootstrap-server")?;
        let look_up = |monitor: &BaseConsumer<PrintingConsumerContext>, time| {
            let mut times = TopicPartitionList::new();
            for &partition in &partitions {
                times.add_partition_offset(&self.topics[0], partition, time)?;
            }
            offsets_at_times(monitor, times).map(|found| offsets_by_partition(&found))
        };
        let mut offsets = look_up(&self.monitor(self.config()?)?, Offset::End)?;
        let mut awaited = BTreeSet::new();
        match self.until {
            Some(EndPosition::Offset(limit)) => offsets.values_mut().for_each(|end| *end = limit.min(*end)),
            Some(EndPosition::Time(time)) => {
                let mut config = self.config()?;
                config.set("isolation.level", "read_uncommitted");
                let uncommitted = self.monitor(config)?;
                let first_later = look_up(&uncommitted, Offset::Offset(time))?;
                for (partition, high_watermark) in look_up(&uncommitted, Offset::End)? {
                    let window_end = first_later.get(&partition).unwrap_or(&high_watermark);
                    if offsets.get(&partition).is_some_and(|end| end < window_end) {
                        offsets.insert(partition, high_watermark);
                        awaited.insert(partition);
                    }
                }
            }
            Some(EndPosition::End) | None => {}
        }
        Ok(FixedEnds { offsets, awaited })
    }

    /// The end offsets of a time window, once its end has passed.
    pub(super) fn window_ends(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
    ) -> anyhow::Result<Option<FixedEnds>> {
        let has_passed = self
            .until
            .is_some_and(|until| !until.is_pending(protocol::wall_ms()));
        (has_passed && self.time_window().is_some())
            .then(|| self.end_offsets(consumer))
            .transpose()
    }
}

/// Leaves out the partitions that have no absolute offset.
fn offsets_by_partition(partitions: &TopicPartitionList) -> BTreeMap<i32, i64> {
    let elements = partitions.elements();
    let offsets = elements.iter().filter_map(|found| match found.offset() {
        Offset::Offset(offset) => Some((found.partition(), offset)),
        _ => None,
    });
    offsets.collect()
}

/// Replaces each partition's timestamp with the first offset at or after it, or with the end if there is none.
pub(super) fn offsets_at_times(
    consumer: &BaseConsumer<PrintingConsumerContext>,
    times: TopicPartitionList,
) -> anyhow::Result<TopicPartitionList> {
    let offsets = consumer.offsets_for_times(times, LOOKUP_TIMEOUT);
    let offsets = offsets.context("cannot look up the offsets at that time")?;
    for found in offsets.elements() {
        // A failed partition still holds its timestamp, which must not be used as an offset.
        found.error().with_context(|| {
            format!(
                "cannot look up the offset of {}-{} at that time",
                found.topic(),
                found.partition()
            )
        })?;
    }
    Ok(offsets)
}
