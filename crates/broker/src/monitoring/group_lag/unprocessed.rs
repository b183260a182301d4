//! Sums and explains the records that a group will not process.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::grpc::v1::UnprocessedRecords;

use super::ConsumerLag;

/// Why records are not processed, the most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Expired,
    GivenUp,
    AwaitingRedrive,
}

impl Reason {
    /// The name in responses and in the metric's label.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::GivenUp => "given_up",
            Self::AwaitingRedrive => "awaiting_redrive",
        }
    }

    pub(super) fn explain(self, group: &str, topic: &str, records: u64) -> UnprocessedRecords {
        let counted = if records == 1 {
            "1 record".to_owned()
        } else {
            format!("{records} records")
        };
        let (explanation, next_step) = match self {
            Self::Expired => (
                format!("Retention or an operator deleted {counted} of {topic} before the group's commit."),
                "With auto.offset.reset=latest, consumers also skip the remaining records; `ottla groups reset-offsets` returns to \
                 them. Raise the retention, or delete the group if it is unused.".to_owned(),
            ),
            Self::GivenUp => (
                format!("The group has given up {counted} of {topic}."),
                format!("Correct the consumer. `ottla groups redrive {topic} --group {group} --all` shows what it can get again."),
            ),
            Self::AwaitingRedrive => (
                format!("The dead-letter topic {topic} has {counted} awaiting a redrive."),
                format!("Correct the consumer. `ottla groups redrive {topic} --all` shows what would be sent back."),
            ),
        };
        UnprocessedRecords {
            reason: self.name().to_owned(),
            topic: topic.to_owned(),
            records,
            explanation,
            next_step,
        }
    }
}

/// A group's counts that are above zero, by reason and topic.
pub(super) fn totals<'a>(
    lags: impl Iterator<Item = (&'a Arc<str>, &'a ConsumerLag)>,
    dead_letters: Option<(&'a str, u64)>,
) -> BTreeMap<(Reason, &'a str), u64> {
    let mut totals = BTreeMap::<_, u64>::new();
    let mut add = |reason, topic: &'a str, records: u64| {
        if records > 0 {
            let total = totals.entry((reason, topic)).or_default();
            *total = total.saturating_add(records);
        }
    };
    for (topic, lag) in lags {
        add(Reason::Expired, topic, lag.expired);
        add(Reason::GivenUp, topic, lag.given_up);
    }
    if let Some((topic, records)) = dead_letters {
        add(Reason::AwaitingRedrive, topic, records);
    }
    totals
}
