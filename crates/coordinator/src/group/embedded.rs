//! The embedded consumer protocol: the subscriptions and assignments that classic consumers exchange through JoinGroup
//! and SyncGroup.
//!
//! In every current and future version, a subscription starts with the version and the list of topics. Version 1 adds
//! the owned partitions, version 2 the generation in which they are owned, and version 3 the rack. As in Kafka, a newer
//! version is parsed as the latest known one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use protocol::{PartitionIndex, TopicId};

use super::{assignor::Assignment, topics::TopicsView};
use crate::wire::{WireReader, WireWriter};

/// The protocol type of consumers. The metadata of other protocol types is opaque to the coordinator.
pub(super) const CONSUMER: &str = "consumer";

/// The latest known version of the embedded consumer protocol.
const LATEST: i16 = 3;

/// Partitions by topic name.
pub(super) type PartitionsByTopicName = BTreeMap<Arc<str>, BTreeSet<PartitionIndex>>;

/// A classic consumer's subscription, including the partitions that it owns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    /// The subscription's version. The member's assignment must use the same version.
    pub(super) version: i16,
    pub(super) topics: BTreeSet<Arc<str>>,
    pub(super) owned: PartitionsByTopicName,
    pub(super) rack: Option<Arc<str>>,
}

impl Subscription {
    /// Parses a subscription. Returns `None` if it is malformed. The size limit of the records has bounded its size.
    pub(super) fn read(bytes: &[u8]) -> Option<Self> {
        let mut reader = WireReader::new(bytes);
        let version = read_version(&mut reader)?;
        let mut read = Self {
            version,
            ..Self::default()
        };
        add_read_topics(&mut reader, &mut read.topics)?;
        reader.nullable_bytes().ok()?;
        if version >= 1 {
            read.owned = read_partitions(&mut reader)?;
        }
        if version >= 2 {
            reader.i32().ok()?;
        }
        if version >= 3 {
            read.rack = reader.nullable_string().ok()?.map(Arc::from);
        }
        Some(read)
    }

    /// Encodes a version 0 subscription, which contains only topics.
    pub(super) fn write(topics: &BTreeSet<Arc<str>>) -> Bytes {
        let mut writer = WireWriter::default();
        writer.i16(0);
        writer.count(topics.len());
        for topic in topics {
            writer.string(topic);
        }
        writer.null_bytes();
        writer.finish()
    }
}

/// Reads a version. A negative version is invalid, and a newer one is treated as the latest known version.
fn read_version(reader: &mut WireReader<'_>) -> Option<i16> {
    let version = reader.i16().ok()?;
    (version >= 0).then_some(version.min(LATEST))
}

fn add_read_topics(reader: &mut WireReader<'_>, topics: &mut BTreeSet<Arc<str>>) -> Option<()> {
    // Here and below, each element consumes input, so a bogus count fails at the end of the input.
    for _ in 0..reader.count().ok()? {
        topics.insert(Arc::from(reader.string().ok()?));
    }
    Some(())
}

fn read_partitions(reader: &mut WireReader<'_>) -> Option<PartitionsByTopicName> {
    let mut read = PartitionsByTopicName::new();
    for _ in 0..reader.count().ok()? {
        let topic = Arc::from(reader.string().ok()?);
        let partitions: &mut BTreeSet<_> = read.entry(topic).or_default();
        for _ in 0..reader.count().ok()? {
            partitions.insert(PartitionIndex(reader.i32().ok()?));
        }
    }
    Some(read)
}

/// Adds a subscription's topics to `topics` and ignores its other fields. Returns `None` if the topics are malformed.
pub(super) fn add_topics(subscription: &[u8], topics: &mut BTreeSet<Arc<str>>) -> Option<()> {
    let mut reader = WireReader::new(subscription);
    read_version(&mut reader)?;
    add_read_topics(&mut reader, topics)
}

/// The assignment that a group leader computed for a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ClassicMemberAssignment {
    pub(super) partitions: PartitionsByTopicName,
    /// Whether the assignment has user data, which only the clients' assignor can interpret.
    pub(super) has_user_data: bool,
}

/// Parses a leader's assignment. Empty input is an assignment without partitions.
pub(super) fn read_assignment(bytes: &[u8]) -> Option<ClassicMemberAssignment> {
    if bytes.is_empty() {
        return Some(ClassicMemberAssignment::default());
    }
    let mut reader = WireReader::new(bytes);
    read_version(&mut reader)?;
    Some(ClassicMemberAssignment {
        partitions: read_partitions(&mut reader)?,
        has_user_data: reader.nullable_bytes().ok()?.is_some_and(|data| !data.is_empty()),
    })
}

/// Rewrites a leader's assignment so that the `withheld` topics have no partitions. Returns `None` if it is malformed.
pub(super) fn without_partitions(bytes: &[u8], withheld: impl Fn(&str) -> bool) -> Option<Bytes> {
    let (mut reader, mut writer) = (WireReader::new(bytes), WireWriter::default());
    writer.i16(read_version(&mut reader)?);
    let mut assigned = read_partitions(&mut reader)?;
    assigned
        .iter_mut()
        .filter(|(topic, _)| withheld(topic))
        .for_each(|(_, partitions)| partitions.clear());
    write_partitions(
        &mut writer,
        assigned.iter().map(|(topic, partitions)| (&**topic, partitions)),
    );
    match reader.nullable_bytes().ok().flatten() {
        Some(user_data) => writer.bytes(user_data),
        None => writer.null_bytes(),
    }
    Some(writer.finish())
}

/// Writes the topics of an assignment.
pub(super) fn write_partitions<'a>(
    writer: &mut WireWriter,
    topics: impl ExactSizeIterator<Item = (&'a str, &'a BTreeSet<PartitionIndex>)>,
) {
    writer.count(topics.len());
    for (topic, partitions) in topics {
        writer.string(topic);
        writer.count(partitions.len());
        for partition in partitions {
            writer.i32(partition.0);
        }
    }
}

/// Encodes an assignment in the version of the member's subscription.
pub(super) fn write_assignment(version: i16, assignment: &Assignment, topics: &TopicsView) -> Bytes {
    let mut writer = WireWriter::default();
    writer.i16(version);
    let named: Vec<_> = assignment
        .iter()
        .filter_map(|(id, partitions)| Some((topics.topic_by_id(*id)?.name.as_str(), partitions)))
        .collect();
    write_partitions(&mut writer, named.into_iter());
    writer.null_bytes();
    writer.finish()
}

/// Converts topic names to topic ids. Unknown topics are omitted.
pub(super) fn identified(named: &PartitionsByTopicName, topics: &TopicsView) -> Assignment {
    let of = |name: &str| topics.topic_by_name(name).map(|topic| topic.id);
    let found = named
        .iter()
        .filter(|(_, partitions)| !partitions.is_empty())
        .filter_map(|(name, partitions)| Some((of(name)?, partitions.clone())));
    found.collect::<BTreeMap<TopicId, _>>()
}

#[cfg(test)]
mod tests {
    use protocol::TopicName;
    use uuid::Uuid;

    use super::*;
    use crate::group::topics::TopicView;

    #[test]
    fn topics_are_parsed_from_any_version_within_bounds() {
        let whole = b"\0\x03\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xffanything";
        let mut topics = BTreeSet::new();
        assert_eq!(add_topics(whole, &mut topics), Some(()));
        assert_eq!(topics, BTreeSet::from(["a".into(), "bc".into()]));
        for end in 0..13 {
            assert_eq!(add_topics(&whole[..end], &mut BTreeSet::new()), None, "{end}");
        }
        assert_eq!(add_topics(b"\xff\xff\0\0\0\0", &mut BTreeSet::new()), None);
        assert_eq!(
            add_topics(b"\0\0\x7f\xff\xff\xff\0\0", &mut BTreeSet::new()),
            None
        );
        assert_eq!(
            add_topics(b"\0\0\0\0\0\x01\0\x01\xff", &mut BTreeSet::new()),
            None
        );
    }

    #[test]
    fn every_version_of_a_subscription_is_read() {
        let topics: &[u8] = b"\0\0\0\x01\0\x01t";
        let no_data: &[u8] = b"\xff\xff\xff\xff";
        let owned: &[u8] = b"\0\0\0\x01\0\x01t\0\0\0\x02\0\0\0\x04\0\0\0\x07";
        let plain = Subscription {
            version: 0,
            topics: ["t".into()].into(),
            ..Subscription::default()
        };
        let owning = |version| Subscription {
            version,
            owned: [("t".into(), [PartitionIndex(4), PartitionIndex(7)].into())].into(),
            ..plain.clone()
        };
        let rack = Subscription {
            rack: Some("r".into()),
            ..owning(3)
        };
        let generation: &[u8] = b"\0\0\0\x09";
        let cases = [
            ([b"\0\0", topics, no_data].concat(), plain.clone()),
            ([b"\0\0", topics, b"\0\0\0\x01u"].concat(), plain.clone()),
            ([b"\0\x01", topics, no_data, owned].concat(), owning(1)),
            (
                [b"\0\x02", topics, no_data, owned, generation].concat(),
                owning(2),
            ),
            (
                [b"\0\x03", topics, no_data, owned, generation, b"\xff\xff"].concat(),
                owning(3),
            ),
            (
                [b"\0\x03", topics, no_data, owned, generation, b"\0\x01r"].concat(),
                rack.clone(),
            ),
            (
                [b"\0\x09", topics, no_data, owned, generation, b"\0\x01rmore"].concat(),
                rack,
            ),
        ];
        for (bytes, subscription) in cases {
            assert_eq!(Subscription::read(&bytes), Some(subscription), "{bytes:?}");
            let least = bytes.len() - if bytes.ends_with(b"more") { 4 } else { 0 };
            for end in 0..least {
                assert_eq!(Subscription::read(&bytes[..end]), None, "{bytes:?} {end}");
            }
        }
        assert_eq!(
            Subscription::read(&Subscription::write(&plain.topics)),
            Some(plain)
        );
        assert_eq!(Subscription::read(b"\xff\xff\0\0\0\0\xff\xff\xff\xff"), None);
        // A raised size limit admits subscriptions of several megabytes.
        let many: BTreeSet<Arc<str>> = (0..10_000).map(|n| format!("{n:0200}").into()).collect();
        let read = Subscription::read(&Subscription::write(&many));
        assert!(read.is_some_and(|read| read.topics == many));
    }

    #[test]
    fn assignments_round_trip_in_the_kafka_format() {
        let topic = |id, name| {
            let name = TopicName::new(name).expect("a topic's name");
            TopicView::new(TopicId(Uuid::from_u128(id)), name, vec![BTreeSet::new(); 9])
        };
        let view: TopicsView = [topic(1, "b"), topic(2, "a")].into_iter().collect();
        let partitions = |indexes: &[i32]| indexes.iter().copied().map(PartitionIndex).collect();
        let known = Assignment::from([
            (TopicId(Uuid::from_u128(1)), partitions(&[3])),
            (TopicId(Uuid::from_u128(2)), partitions(&[0, 8])),
        ]);
        let mut assignment = known.clone();
        assignment.insert(TopicId(Uuid::from_u128(3)), partitions(&[1]));
        let bytes = write_assignment(1, &assignment, &view);
        let golden = [
            &b"\0\x01\0\0\0\x02"[..],
            b"\0\x01b\0\0\0\x01\0\0\0\x03",
            b"\0\x01a\0\0\0\x02\0\0\0\0\0\0\0\x08",
            b"\xff\xff\xff\xff",
        ]
        .concat();
        assert_eq!(bytes, golden);
        let read = read_assignment(&bytes).expect("it is one");
        assert_eq!(identified(&read.partitions, &view), known);
        assert_eq!(read_assignment(b""), Some(ClassicMemberAssignment::default()));
        assert_eq!(read_assignment(b"\0"), None);
        assert_eq!(read_assignment(b"\0\0\x7f\xff\xff\xff"), None);
        // User data from a custom assignor is detected, and empty user data counts as none.
        let partitions = &golden[..golden.len() - 4];
        let has_user_data = |end: &[u8]| {
            let read = read_assignment(&[partitions, end].concat());
            read.map(|read| read.has_user_data)
        };
        assert_eq!(has_user_data(b"\xff\xff\xff\xff"), Some(false));
        assert_eq!(has_user_data(b"\0\0\0\0"), Some(false));
        assert_eq!(has_user_data(b"\0\0\0\x01u"), Some(true));
        assert_eq!(has_user_data(b"\0\0\0\x01"), None);
        assert_eq!(has_user_data(b""), None);
    }
}
