//! A randomized test of transactional and plain offset commits for three groups without members.

use kafka_protocol::messages::{
    OffsetDeleteRequest,
    offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
};
use protocol::{ErrorCode, ProducerId, batch::TransactionOutcome};

use super::{
    DisabledRule, Violation,
    fixture::{Entry, Markers, TransactionalFixture, commit_in_transaction},
};
use crate::{
    group::{
        GroupConfig, GroupReply, GroupRequest,
        records::{GroupStateChange, OffsetKey},
        tests::bench::{commit, fetch_of, text},
    },
    random::SplitMix64,
};

const GROUPS: [&str; 3] = ["g", "h", "i"];
const TOPICS: [&str; 2] = ["t", "u"];
const PRODUCERS: usize = 4;

pub(super) fn live(seed: u64, without: Option<DisabledRule>) -> Result<(), Violation> {
    let mut random = SplitMix64(seed);
    let mut fixture = TransactionalFixture::with(GroupConfig {
        offsets_retention_ms: 30_000,
        offsets_retention_check_interval_ms: 5_000,
        ..GroupConfig::default()
    });
    for _ in 0..80 {
        step(&mut fixture, &mut random, without)?;
        check(&mut fixture)?;
    }
    // End every transaction, so that no offsets are pending.
    for producer in 0..PRODUCERS {
        end(&mut fixture, producer, TransactionOutcome::Abort, without);
    }
    check(&mut fixture)
}

fn step(
    fixture: &mut TransactionalFixture,
    random: &mut SplitMix64,
    without: Option<DisabledRule>,
) -> Result<(), Violation> {
    let (group, topic) = (GROUPS[random.below(3)], TOPICS[random.below(2)]);
    let offset = fixture.log.len() as i64 + 100;
    match random.below(24) {
        0..5 => {
            let body = commit("", -1, topic, offset).with_group_id(text(group).into());
            fixture.ask(8, GroupRequest::CommitOffsets(body));
        }
        5..13 => {
            let producer = ProducerId(random.below(PRODUCERS) as i64);
            let code = fixture.commit_as(producer, commit_in_transaction(group, topic, offset));
            assert_eq!(code, ErrorCode::None);
        }
        13..18 => {
            let how = if random.once_in(3) {
                TransactionOutcome::Abort
            } else {
                TransactionOutcome::Commit
            };
            end(fixture, random.below(PRODUCERS), how, without);
        }
        18 => {
            let topic = OffsetDeleteRequestTopic::default()
                .with_name(text(topic).into())
                .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
            let body = OffsetDeleteRequest::default()
                .with_group_id(text(group).into())
                .with_topics(vec![topic]);
            fixture.ask(0, GroupRequest::DeleteOffsets(body));
        }
        19 => {
            fixture.ask(2, GroupRequest::Delete(text(group).into()));
        }
        20 => fixture.topic_deleted(topic),
        21..23 => pass(fixture, 1 + random.below(20_000) as u64)?,
        _ => return fail_over(fixture, random, without),
    }
    Ok(())
}

fn end(
    fixture: &mut TransactionalFixture,
    producer: usize,
    end: TransactionOutcome,
    without: Option<DisabledRule>,
) {
    let producer = ProducerId(producer as i64);
    if without == Some(DisabledRule::MarkersForEmptyGroups) {
        // All of them are.
        fixture.log.insert(fixture.end(), Entry::Marker { producer, end });
    } else {
        fixture.mark(producer, end);
    }
}

/// Advances the clock, and checks that no offset expires in a partition with a pending offset.
fn pass(fixture: &mut TransactionalFixture, ms: u64) -> Result<(), Violation> {
    let before = fixture.end();
    fixture.pass(ms);
    let expired: Vec<OffsetKey> = fixture
        .log
        .range(before..)
        .filter_map(|(_, entry)| offset_key(entry))
        .collect();
    let mut expected = expired
        .iter()
        .map(|key| output(fixture, &key.group, &key.topic, before));
    if expected.any(|output| output.is_undecided) {
        return Err(Violation::ExpiredTooEarly);
    }
    Ok(())
}

fn fail_over(
    fixture: &mut TransactionalFixture,
    random: &mut SplitMix64,
    without: Option<DisabledRule>,
) -> Result<(), Violation> {
    let markers = if without == Some(DisabledRule::MarkersInLoad) {
        Markers::Skipped
    } else {
        Markers::Read
    };
    let before = fixture.shard.snapshot();
    let clean = random.below(fixture.log.len() + 1) as i64;
    for log in [
        fixture.log.clone(),
        fixture.compacted(clean),
        fixture.compacted(i64::MAX),
    ] {
        if fixture.load(&log, markers).snapshot() != before {
            return Err(Violation::ReplayDiffers);
        }
    }
    fixture.fail_over(markers);
    Ok(())
}

/// The expected state of partition 0 of a topic, derived from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ExpectedOffset {
    offset: i64,
    is_undecided: bool,
}

fn offset_key(entry: &Entry) -> Option<OffsetKey> {
    let Entry::Record { record, .. } = entry else {
        return None;
    };
    match GroupStateChange::decode(&record.key, record.value.as_deref()) {
        Ok(GroupStateChange::Offset(key, _)) => Some(key),
        _ => None,
    }
}

/// Finds the last effective record after the last tombstone and before `end`.
fn output(
    fixture: &TransactionalFixture,
    group: &crate::group::GroupId,
    topic: &str,
    end: i64,
) -> ExpectedOffset {
    let mut output = ExpectedOffset {
        offset: -1,
        is_undecided: false,
    };
    for (&at, entry) in fixture.log.range(..end).rev() {
        let is_it = |key: &OffsetKey| key.group == *group && &*key.topic == topic;
        let (Some(_), Entry::Record { record, .. }) = (offset_key(entry).filter(is_it), entry) else {
            continue;
        };
        let Ok(GroupStateChange::Offset(_, Some(value))) =
            GroupStateChange::decode(&record.key, record.value.as_deref())
        else {
            break;
        };
        match fixture.counts(at) {
            None => output.is_undecided = true,
            Some(TransactionOutcome::Commit) if output.offset < 0 => output.offset = value.offset.0,
            Some(_) => {}
        }
    }
    output
}

/// Checks that OffsetFetch responses match the log.
fn check(fixture: &mut TransactionalFixture) -> Result<(), Violation> {
    for group in GROUPS {
        for topic in TOPICS {
            let output = output(fixture, &group.into(), topic, fixture.end());
            let told = |fixture: &mut TransactionalFixture, stable: bool| {
                let GroupReply::FetchOffsets(reply) = fixture.ask(8, fetch_of(group, Some(topic), stable))
                else {
                    panic!("another reply");
                };
                let partition = &reply.topics[0].partitions[0];
                (partition.committed_offset, partition.error_code)
            };
            if told(fixture, false) != (output.offset, 0) {
                return Err(Violation::WrongOffset);
            }
            let undecided = (-1, ErrorCode::UnstableOffsetCommit.code());
            if (told(fixture, true) == undecided) != output.is_undecided {
                return Err(Violation::WronglyUndecided);
            }
        }
    }
    Ok(())
}
