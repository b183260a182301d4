//! Interprets a dead letter: where it came from, and which record goes back there.

use std::str::FromStr;

use broker::relay::share::{IDENTITY_HEADER, OriginalIdentity};
use protocol::{TopicId, TopicName};

use crate::records::resend::{LogRecord, StoredRecord};

/// How far a producer's clock may be ahead of the broker that wrote the dead letter.
const CLOCK_TOLERANCE_MS: i64 = 5_000;

/// The prefix of each writer's headers `topic`, `partition` and `offset`.
const ORIGIN_PREFIXES: [(&str, Writer); 4] = [
    ("__dlq.errors.", Writer::ShareGroup),
    ("__connect.errors.", Writer::Connect),
    ("kafka_dlt-original-", Writer::Spring),
    ("kafka_original-", Writer::SpringRetryTopics),
];

/// The prefixes of the headers that describe a failure. With them, Spring would continue to count the earlier attempts.
const FAILURE_PREFIXES: [&str; 8] = [
    "__connect.errors.",
    "kafka_dlt-",
    "kafka_original-",
    "kafka_exception-",
    "kafka_key-exception-",
    "kafka_deliveryAttempt",
    "retry_topic-",
    "springDeserializerException",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writer {
    /// Its letters have none of the original's headers, and by default no key or value.
    ShareGroup,
    /// Its letters are exact copies, with further headers.
    Connect,
    /// `DeadLetterPublishingRecoverer` serializes the consumed objects again, which can drop fields or encode bytes as Base64.
    Spring,
    /// `@RetryableTopic` uses that class with other header names.
    SpringRetryTopics,
}

/// The record that a dead letter is about. Spring can be told to omit any of its headers.
#[derive(Debug)]
pub(super) struct Origin {
    writer: Writer,
    pub(super) topic: TopicName,
    pub(super) partition: Option<i32>,
    pub(super) offset: Option<i64>,
    /// Present if the original may be better than the letter's copy, and can be recognized.
    pub(super) offset_to_read: Option<i64>,
    timestamp_ms: Option<i64>,
    /// A share group's letter has this, unless Kafka or an earlier release has written it.
    identity: Option<OriginalIdentity>,
}

/// The topic that now has the name of the original's topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct CurrentTopic {
    pub(super) id: TopicId,
    /// Whether it was restored from a backup, which gives the same records a new topic id.
    pub(super) is_restored: bool,
    /// The topic from which the letter was read.
    pub(super) letter_topic_id: TopicId,
    /// When another topic of that name was last deleted, if the cluster still knows that.
    pub(super) predecessor_deleted_ms: Option<i64>,
}

/// What is at the original's offset now.
#[derive(Debug)]
pub(super) enum Original {
    NotRead,
    Deleted,
    /// The record may return, for example when its topic is restored.
    BeyondEnd,
    /// It is another record if the topic was created again or has lost records.
    Found(LogRecord),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Content {
    Complete(StoredRecord),
    WithoutHeaders(StoredRecord),
    /// The record may exist, but cannot be sent for this reason.
    Unavailable(&'static str),
    /// Neither the original nor a copy exists.
    Lost,
}

fn text<T: FromStr>(value: &[u8]) -> Option<T> {
    str::from_utf8(value).ok()?.parse().ok()
}

/// Writers append their headers, so the last topic header belongs to the latest failure.
pub(super) fn origin(letter: &StoredRecord) -> Option<Origin> {
    let is_named =
        |key: &[u8], prefix: &str, name: &str| key.strip_prefix(prefix.as_bytes()) == Some(name.as_bytes());
    let (prefix, writer) = letter.headers.iter().rev().find_map(|(key, _)| {
        ORIGIN_PREFIXES
            .into_iter()
            .find(|(prefix, _)| is_named(key, prefix, "topic"))
    })?;
    let header = |name: &str| {
        let mut all = letter
            .headers
            .iter()
            .filter(|(key, _)| is_named(key, prefix, name));
        // If each retry topic has appended its own name, the first is the application's topic.
        let found = if writer == Writer::SpringRetryTopics {
            all.next()
        } else {
            all.next_back()
        };
        found?.1.as_deref()
    };
    let long = |name: &str| Some(i64::from_be_bytes(header(name)?.try_into().ok()?));
    let (partition, offset): (Option<i32>, Option<i64>) = match writer {
        Writer::ShareGroup | Writer::Connect => (
            header("partition").and_then(text),
            header("offset").and_then(text),
        ),
        Writer::Spring | Writer::SpringRetryTopics => (
            header("partition")
                .and_then(|value| value.try_into().ok())
                .map(i32::from_be_bytes),
            long("offset"),
        ),
    };
    let offset = offset.filter(|offset| (0..i64::MAX).contains(offset));
    let reads_original = match writer {
        Writer::ShareGroup => true,
        Writer::Connect => false,
        Writer::Spring | Writer::SpringRetryTopics => long("timestamp").is_some(),
    };
    Some(Origin {
        identity: IDENTITY_HEADER
            .strip_prefix(prefix)
            .and_then(header)
            .and_then(OriginalIdentity::parse),
        writer,
        topic: TopicName::new(&text::<String>(header("topic")?)?).ok()?,
        partition,
        offset,
        offset_to_read: offset.filter(|_| reads_original),
        timestamp_ms: long("timestamp"),
    })
}

impl Origin {
    /// Whether `found`, which has the original's offset, is the original. `None` means that nothing proves either.
    fn recognizes(&self, found: &LogRecord, letter: &LogRecord, topic: CurrentTopic) -> Option<bool> {
        let Some(identity) = self.identity else {
            return (topic.predecessor_deleted_ms >= Some(letter.timestamp_ms)).then_some(false);
        };
        // A mirror or a restore gives both topics new ids, so only the letter's own age shows a later replacement.
        let is_same_topic = identity.topic_id == topic.id
            || topic.is_restored
            || identity.letter_topic_id != topic.letter_topic_id
                && topic.predecessor_deleted_ms < Some(letter.timestamp_ms);
        if !is_same_topic {
            return Some(false);
        }
        identity
            .timestamp_ms
            .map(|timestamp_ms| timestamp_ms == found.timestamp_ms)
    }
}

/// Chooses the original if it is the record that has failed, and otherwise the letter's copy.
pub(super) fn content(
    letter: LogRecord,
    origin: Option<&Origin>,
    original: Original,
    topic: CurrentTopic,
) -> Content {
    let is_original = match (origin, &original) {
        (Some(origin), Original::Found(found)) => origin.recognizes(found, &letter, topic),
        _ => None,
    };
    match (origin, original) {
        (Some(origin), original) if origin.writer == Writer::ShareGroup => {
            share_content(letter, original, is_original)
        }
        (Some(origin), Original::Found(found))
            if is_original != Some(false) && origin.timestamp_ms == Some(found.timestamp_ms) =>
        {
            Content::Complete(found.record)
        }
        _ => {
            let mut copy = letter.record;
            copy.headers.retain(|(key, _)| {
                !FAILURE_PREFIXES
                    .iter()
                    .any(|prefix| key.starts_with(prefix.as_bytes()))
            });
            Content::Complete(copy)
        }
    }
}

fn share_content(letter: LogRecord, original: Original, is_original: Option<bool>) -> Content {
    let copy = StoredRecord {
        headers: Vec::new(),
        ..letter.record
    };
    let has_copy = copy.key.is_some() || copy.value.is_some();
    match original {
        Original::Found(found) if is_original == Some(true) && !has_copy => Content::Complete(found.record),
        Original::Found(found)
            if is_original != Some(false)
                && has_copy
                && found.record.key == copy.key
                && found.record.value == copy.value =>
        {
            Content::Complete(found.record)
        }
        _ if has_copy => Content::WithoutHeaders(copy),
        Original::Found(_) if is_original == Some(false) => Content::Unavailable(
            "the topic was created again or has lost records, so the record at the original's offset is not the one that \
             failed, and the dead letter has no copy",
        ),
        Original::Found(found)
            if found.timestamp_ms <= letter.timestamp_ms.saturating_add(CLOCK_TOLERANCE_MS) =>
        {
            Content::Complete(found.record)
        }
        Original::Found(_) => Content::Unavailable(
            "the record at the original's offset is newer than the dead letter, which has no copy to compare it with",
        ),
        Original::NotRead => Content::Unavailable(
            "the dead letter has no copy of the record, so it can only go back to the partition that it came from",
        ),
        Original::BeyondEnd => Content::Unavailable(
            "the partition ends before the original's offset, and the dead letter has no copy",
        ),
        Original::Deleted => Content::Lost,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(
        value: Option<&'static str>,
        timestamp_ms: i64,
        headers: &[(&'static str, &'static str)],
    ) -> LogRecord {
        let record = StoredRecord {
            key: None,
            value: value.map(Into::into),
            headers: headers
                .iter()
                .map(|&(key, value)| (key.into(), Some(value.into())))
                .collect(),
        };
        LogRecord {
            offset: 0,
            timestamp_ms,
            record,
        }
    }

    fn found(value: &'static str, timestamp_ms: i64) -> Original {
        Original::Found(record(Some(value), timestamp_ms, &[("trace", "1")]))
    }

    fn complete(value: &'static str) -> Content {
        Content::Complete(record(Some(value), 0, &[("trace", "1")]).record)
    }

    const TOPIC_ID: &str = "AAAAAAAAAAAAAAAAAAAABw";

    fn content_after(deleted_ms: Option<i64>, letter: LogRecord, original: Original) -> Content {
        let topic = CurrentTopic {
            id: TOPIC_ID.parse().unwrap(),
            is_restored: false,
            letter_topic_id: TOPIC_ID.parse().unwrap(),
            predecessor_deleted_ms: deleted_ms,
        };
        let origin = origin(&letter.record);
        content(letter, origin.as_ref(), original, topic)
    }

    fn content_of(letter: LogRecord, original: Original) -> Content {
        content_after(None, letter, original)
    }

    #[test]
    fn no_record_of_a_newer_topic_or_with_another_timestamp_is_sent() {
        let other = "AAAAAAAAAAAAAAAAAAAACA";
        for (identity, deleted_ms, is_sent) in [
            (None, Some(9), true),
            (None, Some(11), false),
            (Some((TOPIC_ID, TOPIC_ID, "7")), Some(11), true),
            (Some((TOPIC_ID, TOPIC_ID, "")), Some(11), true),
            (Some((TOPIC_ID, TOPIC_ID, "6")), None, false),
            (Some((other, TOPIC_ID, "7")), None, false),
            (Some((other, other, "7")), None, true),
            (Some((other, other, "6")), None, false),
            (Some((other, other, "7")), Some(11), false),
        ] {
            let mut letter = record(None, 10, &[("__dlq.errors.topic", "t")]);
            letter.record.headers.extend(identity.map(|(topic, letters, ms)| {
                (
                    IDENTITY_HEADER.into(),
                    Some(format!("{topic}:{letters}:{ms}").into()),
                )
            }));
            let sent = content_after(deleted_ms, letter, found("job", 7));
            assert_eq!(sent == complete("job"), is_sent, "{identity:?}, {deleted_ms:?}");
        }
        let spring = [
            ("trace", "1"),
            ("kafka_original-topic", "t"),
            ("kafka_original-timestamp", "\0\0\0\0\0\0\0\x07"),
        ];
        let sent = content_after(Some(11), record(Some("copy"), 10, &spring), found("other", 7));
        assert_eq!(sent, complete("copy"));
    }

    #[test]
    fn another_record_at_the_originals_offset_is_never_sent() {
        let sent = |copy, original| content_of(record(copy, 10, &[("__dlq.errors.topic", "t")]), original);
        let copy = Content::WithoutHeaders(record(Some("job"), 0, &[]).record);
        assert_eq!(sent(Some("job"), found("job", 60_000)), complete("job"));
        assert_eq!(sent(Some("job"), found("other", 0)), copy);
        assert_eq!(sent(Some("job"), Original::Deleted), copy);
        assert_eq!(sent(None, found("job", 0)), complete("job"));
        assert_eq!(sent(None, Original::Deleted), Content::Lost);
        for original in [found("other", 60_000), Original::NotRead, Original::BeyondEnd] {
            assert!(matches!(sent(None, original), Content::Unavailable(_)));
        }
    }

    #[test]
    fn springs_original_is_recognized_by_its_timestamp() {
        let headers = [
            ("trace", "1"),
            ("kafka_original-topic", "t"),
            ("kafka_original-timestamp", "\0\0\0\0\0\0\0\x07"),
            ("retry_topic-attempts", "\0\0\0\x03"),
        ];
        let sent = |original| content_of(record(Some("copy"), 10, &headers), original);
        assert_eq!(sent(found("original", 7)), complete("original"));
        assert_eq!(sent(found("other", 8)), complete("copy"));
        assert_eq!(sent(Original::Deleted), complete("copy"));
    }

    #[test]
    fn the_latest_failure_names_the_origin_unless_it_was_in_a_retry_topic() {
        let mut headers = Vec::new();
        for (header, topic, partition) in [
            (("kafka_dlt-original-topic", "a"), "a", None),
            (("kafka_dlt-original-partition", "\0\0\x01\x02"), "a", Some(258)),
            (("kafka_dlt-original-topic", "b"), "b", Some(258)),
            (("__connect.errors.topic", "c"), "c", None),
            (("__connect.errors.partition", "1000"), "c", Some(1000)),
            (("kafka_original-topic", "d"), "d", None),
            (("kafka_original-topic", "d-retry"), "d", None),
        ] {
            headers.push(header);
            let origin = origin(&record(None, 0, &headers).record).unwrap();
            assert_eq!((origin.topic.as_str(), origin.partition), (topic, partition));
        }
    }
}
