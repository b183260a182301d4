//! Validates the acknowledgements in a ShareFetch or ShareAcknowledge request.

use std::collections::BTreeMap;

use protocol::{ErrorCode, TopicPartition};

/// The maximum number of ranges that the acknowledgements of one request expand to.
const MAX_RANGES: usize = 1 << 20;

/// An acknowledgement batch as a request has it: a first offset, a last offset, and one type or one per offset.
type AcknowledgementBatch<'a> = (i64, i64, &'a [i8]);

/// Each partition's ascending and disjoint acknowledgements, or why they are malformed.
pub type AcknowledgementsByPartition = BTreeMap<TopicPartition, Result<Vec<Acknowledgement>, ShareError>>;

/// What a consumer did with a record. The numbers are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap = 0,
    Accept = 1,
    Release = 2,
    Reject = 3,
    /// The consumer is still working on the record and needs a new lock (KIP-1222).
    Renew = 4,
}

impl AcknowledgeType {
    pub(super) const ALL: [Self; 5] = [Self::Gap, Self::Accept, Self::Release, Self::Reject, Self::Renew];

    /// The value of the `type` label in metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Gap => "gap",
            Self::Accept => "accept",
            Self::Release => "release",
            Self::Reject => "reject",
            Self::Renew => "renew",
        }
    }
}

/// Consecutive offsets, both ends inclusive, that are acknowledged in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    pub(crate) first: i64,
    pub(crate) last: i64,
    pub(crate) kind: AcknowledgeType,
}

/// An error code, and the message that a share response carries with it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ShareError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        let message = Some(message.into());
        Self { code, message }
    }

    pub fn invalid_request(message: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidRequest, message)
    }
}

impl From<ErrorCode> for ShareError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: None }
    }
}

/// Validates the batches of a request. `may_renew` is its `IsRenewAck`.
pub fn parse_acknowledgements(
    batches: BTreeMap<TopicPartition, Vec<AcknowledgementBatch<'_>>>,
    may_renew: bool,
) -> AcknowledgementsByPartition {
    let mut room = MAX_RANGES;
    let parsed = batches.into_iter().map(|(tp, batches)| {
        let ranges = parse_partition(&batches, may_renew, room);
        room -= ranges.as_ref().map_or(0, Vec::len);
        (tp, ranges)
    });
    parsed.collect()
}

fn parse_partition(
    batches: &[AcknowledgementBatch<'_>],
    may_renew: bool,
    max_ranges: usize,
) -> Result<Vec<Acknowledgement>, ShareError> {
    let mut ranges: Vec<Acknowledgement> = Vec::new();
    for &(first, last, types) in batches {
        let invalid = |why: &str| {
            ShareError::invalid_request(format!("the acknowledgement of offsets {first} to {last} {why}"))
        };
        if first < 0 || first > last || last == i64::MAX {
            return Err(invalid("is not a valid range"));
        }
        if ranges.last().is_some_and(|previous| first <= previous.last) {
            return Err(invalid(
                "must follow the previous one; send ranges in ascending order",
            ));
        }
        if types.len() != 1 && types.len() as i64 != last - first + 1 {
            return Err(invalid(&format!(
                "has {} types; send one, or one per offset",
                types.len()
            )));
        }
        for (offset, &code) in (first..=last).zip(types) {
            let known = usize::try_from(code)
                .ok()
                .and_then(|code| AcknowledgeType::ALL.get(code));
            let &kind = known.ok_or_else(|| invalid(&format!("has the unknown type {code}")))?;
            if kind == AcknowledgeType::Renew && !may_renew {
                return Err(invalid("renews a lock, which needs version 2 and IsRenewAck"));
            }
            let last = if types.len() == 1 { last } else { offset };
            match ranges.last_mut() {
                Some(previous) if previous.kind == kind && previous.last + 1 == offset => {
                    previous.last = last;
                }
                _ => ranges.push(Acknowledgement {
                    first: offset,
                    last,
                    kind,
                }),
            }
            if ranges.len() > max_ranges {
                return Err(invalid(&format!(
                    "brings the request to more than {MAX_RANGES} ranges; split the request"
                )));
            }
        }
    }
    Ok(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(batches: &[(i64, i64, &[i8])]) -> Result<Vec<(i64, i64, i8)>, ErrorCode> {
        let ranges = parse_partition(batches, false, 4).map_err(|error| error.code)?;
        Ok(ranges
            .iter()
            .map(|range| (range.first, range.last, range.kind as i8))
            .collect())
    }

    #[test]
    fn adjacent_offsets_of_one_type_are_merged() {
        assert_eq!(
            parse(&[(0, 3, &[1, 1, 2, 0]), (4, 9, &[0]), (11, 11, &[0])]),
            Ok(vec![(0, 1, 1), (2, 2, 2), (3, 9, 0), (11, 11, 0)])
        );
    }

    #[test]
    fn malformed_batches_are_invalid_requests() {
        let cases: [&[AcknowledgementBatch<'_>]; 11] = [
            &[(0, 4, &[1, 2, 1, 2, 1])],
            &[(3, 2, &[1])],
            &[(-1, 2, &[1])],
            &[(0, i64::MAX, &[1])],
            &[(0, 2, &[])],
            &[(0, 2, &[1, 1])],
            &[(0, 0, &[5])],
            &[(0, 0, &[-1])],
            &[(0, 0, &[4])],
            &[(5, 6, &[1]), (0, 1, &[1])],
            &[(0, 1, &[1]), (1, 2, &[1])],
        ];
        for batches in cases {
            assert_eq!(parse(batches), Err(ErrorCode::InvalidRequest), "{batches:?}");
        }
    }
}
