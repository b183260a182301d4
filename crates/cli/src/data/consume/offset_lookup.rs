//! Looks up the offsets at which `ottla consume` starts and stops.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::{Offset, TopicPartitionList};

use super::{ConsumeArgs, EndPosition, LOOKUP_TIMEOUT, OffsetCommitPolicy, PrintingConsumerContext};

impl ConsumeArgs {
    /// A second client, whose end offsets include the records that wait for a delivery delay.
    fn monitor(&self) -> anyhow::Result<BaseConsumer<PrintingConsumerContext>> {
        let context = PrintingConsumerContext::new(self.record_format()?, OffsetCommitPolicy::None);
        let monitor: BaseConsumer<_> = self
            .config()?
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
        for (place, end) in offsets_at_times(&self.monitor()?, ends)?.to_topic_map() {
            let start = match (starts[&place], end) {
                (Offset::OffsetTail(count), Offset::Offset(end)) => Offset::Offset((end - count).max(0)),
                _ => end,
            };
            assignment.set_partition_offset(&place.0, place.1, start)?;
        }
        Ok(())
    }

    /// The end offset of each partition, or the offset of `--until` if that is lower.
    pub(super) fn end_offsets(
        &self,
        consumer: &BaseConsumer<PrintingConsumerContext>,
    ) -> anyhow::Result<BTreeMap<i32, i64>> {
        let (topic, mut ends) = (&self.topics[0], TopicPartitionList::new());
        for partition in self.partitions(consumer, topic, "--bootstrap-server")? {
            ends.add_partition_offset(topic, partition, Offset::End)?;
        }
        let limit = match self.until {
            Some(EndPosition::Offset(offset)) => offset,
            _ => i64::MAX,
        };
        let ends = offsets_at_times(&self.monitor()?, ends)?;
        let ends = ends.elements();
        let offsets = ends.iter().filter_map(|end| match end.offset() {
            Offset::Offset(offset) => Some((end.partition(), offset.min(limit))),
            _ => None,
        });
        Ok(offsets.collect())
    }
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
