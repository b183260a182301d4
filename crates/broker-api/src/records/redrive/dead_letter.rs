//! Interprets a dead letter: where it came from, and which record goes back there.

use std::str::FromStr;

use protocol::TopicName;

use crate::records::resend::{LogRecord, StoredRecord};

/// How far a producer's clock may be ahead of the broker that wrote the dead letter.
const CLOCK_TOLERANCE_MS: i64 = 5_000;

/// The record that a dead letter is about.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) topic: TopicName,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

fn header<T: FromStr>(letter: &StoredRecord, name: &str) -> Option<T> {
    let (_, value) = letter.headers.iter().rfind(|(key, _)| key == name.as_bytes())?;
    str::from_utf8(value.as_ref()?).ok()?.parse().ok()
}

pub(super) fn origin(letter: &StoredRecord) -> Option<Origin> {
    Some(Origin {
        topic: TopicName::new(&header::<String>(letter, "__dlq.errors.topic")?).ok()?,
        partition: header(letter, "__dlq.errors.partition").filter(|&partition| partition >= 0)?,
        offset: header(letter, "__dlq.errors.offset").filter(|offset| (0..i64::MAX).contains(offset))?,
    })
}

/// Returns the record to send back, and whether it is the dead letter's copy. Only the original has the headers.
///
/// `found` is at the original's offset now. It is another record if the topic was created again or has lost records.
pub(super) fn record_to_send(
    letter: LogRecord,
    found: Option<LogRecord>,
) -> Result<(StoredRecord, bool), &'static str> {
    let copy = StoredRecord {
        headers: Vec::new(),
        ..letter.record
    };
    if copy.key.is_some() || copy.value.is_some() {
        let original = found.filter(|found| found.record.key == copy.key && found.record.value == copy.value);
        return Ok(original.map_or((copy, true), |original| (original.record, false)));
    }
    match found {
        Some(found) if found.timestamp_ms <= letter.timestamp_ms.saturating_add(CLOCK_TOLERANCE_MS) => {
            Ok((found.record, false))
        }
        Some(_) => Err(
            "the record at the original's offset is newer than the dead letter, which has no copy to compare it with",
        ),
        None => Err(
            "the original is deleted, and the dead letter has no copy (errors.deadletterqueue.copy.record.enable)",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: Option<&'static str>, timestamp_ms: i64) -> LogRecord {
        let record = StoredRecord {
            key: None,
            value: value.map(Into::into),
            headers: vec![("h".into(), None)],
        };
        LogRecord {
            offset: 0,
            timestamp_ms,
            record,
        }
    }

    #[test]
    fn another_record_at_the_originals_offset_is_never_sent() {
        for (copy, found, expected_headers) in [
            (Some("job"), Some(("job", 60_000)), Some(1)),
            (Some("job"), Some(("other", 0)), Some(0)),
            (Some("job"), None, Some(0)),
            (None, Some(("job", 0)), Some(1)),
            (None, Some(("other", 60_000)), None),
            (None, None, None),
        ] {
            let sent = record_to_send(record(copy, 10), found.map(|(value, ms)| record(Some(value), ms)));
            let sent = sent.ok().map(|(sent, _)| (sent.value, sent.headers.len()));
            assert_eq!(
                sent,
                expected_headers.map(|headers| (Some("job".into()), headers))
            );
        }
    }
}
