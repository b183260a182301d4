use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use proptest::prelude::*;
use protocol::batch::{self, BatchBuilder, BatchHeader, put_record};
use protocol::{LeaderEpoch, Offset};

use super::ClusterSide::{Source, Target};
use super::VerifyOutcome::{Different, Equal, Lagging, Missing, Partial, Unreadable};
use super::comparison::{LogBounds, LogRead};
use super::*;
use crate::mock::{MockBroker, batch};

#[derive(Clone)]
struct TestLog {
    bounds: LogBounds,
    batches: Vec<Bytes>,
}

fn log(start: i64, end: i64, batches: &[Bytes]) -> TestLog {
    TestLog {
        bounds: LogBounds {
            start: Offset(start),
            end: Offset(end),
            is_compacted: false,
        },
        batches: batches.to_vec(),
    }
}

fn compacted(mut log: TestLog) -> TestLog {
    log.bounds.is_compacted = true;
    log
}

/// The batches at offsets 0 to 2, 3 to 5 and 6 to 8.
fn batches() -> [Bytes; 3] {
    [0, 3, 6].map(|base| batch(base, &["a", "b", "c"]))
}

/// A batch of three offsets, of which compaction has left these deltas and values.
fn thinned(base_offset: i64, kept: &[(i64, &str)]) -> Bytes {
    let mut records = Vec::new();
    for (delta, value) in kept {
        put_record(&mut records, 0, *delta, (None, Some(value.as_bytes())), []);
    }
    let mut bytes = BatchBuilder {
        base_offset: Offset(base_offset),
        ..BatchBuilder::default()
    }
    .build(&records, 3);
    bytes[57..61].copy_from_slice(&(kept.len() as i32).to_be_bytes());
    batch::renew_crc(&mut bytes);
    bytes.into()
}

/// Runs a comparison whose reads return `batches_per_read` batches each.
fn run(source: &TestLog, target: &TestLog, batches_per_read: usize) -> PartitionReport {
    let mut comparison = PartitionComparison::new(source.bounds, target.bounds);
    while !comparison.is_done() {
        for (side, log) in [(Source, source), (Target, target)] {
            let Some(offset) = comparison.wanted(side) else {
                continue;
            };
            let is_before =
                |batch: &&Bytes| BatchHeader::parse(batch).is_ok_and(|header| header.last_offset() < offset);
            let read = log.batches.iter().skip_while(is_before).take(batches_per_read);
            comparison.on_read(side, LogRead::Batches(read.flatten().copied().collect()));
        }
    }
    comparison.into_report()
}

#[track_caller]
fn check(source: &TestLog, target: &TestLog, outcome: VerifyOutcome, verified_records: u64, details: &str) {
    for batches_per_read in [1, 10] {
        let report = run(source, target, batches_per_read);
        let found = report.details().join("; ");
        assert!(
            found.starts_with(details) && found.is_empty() == details.is_empty(),
            "{found}"
        );
        assert_eq!(
            (report.outcome(), report.verified_records),
            (outcome, verified_records),
            "{found}"
        );
    }
}

#[test]
fn identical_logs_are_equal() {
    let [a, _, c] = batches();
    for log in [log(0, 9, &batches()), log(0, 9, &[a, c]), log(7, 7, &[])] {
        check(&log, &log, Equal, 3 * log.batches.len() as u64, "");
    }
}

#[test]
fn an_altered_batch_is_found_with_or_without_a_matching_checksum() {
    let [a, b, c] = batches();
    let source = log(0, 9, &batches());
    let with = |batch: Bytes| log(0, 9, &[a.clone(), batch, c.clone()]);
    check(
        &source,
        &with(batch(3, &["a", "X", "c"])),
        Different,
        4,
        "offset 4: the records' values differ",
    );
    let mut flipped = b.to_vec();
    flipped[67] ^= 1;
    let corrupt = with(flipped.into());
    check(
        &source,
        &corrupt,
        Different,
        3,
        "offset 3: the batch in the target is corrupt",
    );
    check(
        &corrupt,
        &corrupt,
        Different,
        3,
        "offset 3: the batch in the source is corrupt",
    );
    let new_epoch = [&batch::placed_prefix(&b, Offset(3), LeaderEpoch(5))[..], &b[16..]].concat();
    check(
        &source,
        &with(new_epoch.into()),
        Different,
        3,
        "offset 3: the batch's leader epoch is 0 in the source and 5",
    );
    check(
        &source,
        &with(batch(3, &["a", "b"])),
        Different,
        3,
        "offset 3: the batch's last offset is 5",
    );
}

#[test]
fn gaps_and_unequal_bounds_are_never_equal() {
    let [a, b, c] = batches();
    let (full, gap) = (log(0, 9, &batches()), log(0, 9, &[a.clone(), c.clone()]));
    check(&full, &gap, Missing, 6, "missing in the target: 3-5");
    check(
        &gap,
        &full,
        Different,
        3,
        "offset 3: only the target has a record here",
    );
    let trimmed = log(4, 9, &[b.clone(), c]);
    check(&full, &trimmed, Missing, 6, "missing in the target: 0-3");
    check(
        &full,
        &compacted(trimmed.clone()),
        Missing,
        6,
        "missing in the target: 0-3",
    );
    check(
        &trimmed,
        &full,
        Partial,
        6,
        "not compared, absent from the source: 0-3",
    );
    check(&full, &log(9, 9, &[]), Missing, 0, "missing in the target: 0-8");
    let short = log(0, 6, &[a.clone(), b]);
    check(&full, &short, Lagging, 6, "");
    assert_eq!(run(&full, &short, 1).lag, 3);
    check(
        &short,
        &full,
        Partial,
        6,
        "not compared, absent from the source: 6-8",
    );
    check(
        &full,
        &log(0, 9, &[a]),
        Unreadable,
        3,
        "cannot read the target: the leader returned no batch",
    );
}

#[test]
fn compacted_batches_are_compared_record_by_record() {
    let [a, b, c] = batches();
    let full = compacted(log(0, 9, &batches()));
    let cleaned = compacted(log(0, 9, &[thinned(3, &[(2, "c")]), c.clone()]));
    check(
        &full,
        &cleaned,
        Partial,
        4,
        "not compared, absent from the compacted target: 0-4",
    );
    check(
        &cleaned,
        &full,
        Partial,
        4,
        "not compared, absent from the source: 0-4",
    );
    let altered = compacted(log(0, 9, &[thinned(3, &[(2, "X")]), c.clone()]));
    check(
        &full,
        &altered,
        Different,
        0,
        "offset 5: the records' values differ",
    );
    let with_empty = compacted(log(
        0,
        9,
        &[Bytes::copy_from_slice(&batch::emptied(&a)), b.clone(), c.clone()],
    ));
    check(&with_empty, &compacted(log(0, 9, &[b, c])), Equal, 6, "");
}

#[test]
fn an_old_record_format_is_unreadable() {
    let mut old = batch(0, &["a"]).to_vec();
    old[16] = 1;
    let old = log(0, 1, &[old.into()]);
    check(
        &old,
        &old,
        Unreadable,
        0,
        "cannot read the source: at offset 0: batch magic is 1",
    );
}

#[test]
fn only_the_first_ranges_are_listed() {
    let mut ranges = OffsetRanges::default();
    for start in 0..12 {
        ranges.add(Offset(start * 2), Offset(start * 2 + 1));
    }
    assert_eq!(ranges.to_string(), "0, 2, 4, 6, 8, 10, 12, 14, 16, 18 and 2 more");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Each log keeps the records of its bit mask, and always the last batch.
    #[test]
    fn compacted_logs_are_equal_only_if_they_have_the_same_records(a in 0_u16..512, change in prop_oneof![Just(0), 0_u16..512]) {
        let keep = |mask: u16| {
            let batches = [0, 3, 6].into_iter().filter_map(|base| {
                let kept: Vec<_> = (0..3).filter(|delta| mask >> (base + delta) & 1 == 1).map(|delta| (delta, "v")).collect();
                (base == 6 || !kept.is_empty()).then(|| thinned(base, &kept))
            });
            compacted(log(0, 9, &batches.collect::<Vec<_>>()))
        };
        let b = a ^ change;
        let report = run(&keep(a), &keep(b), 2);
        prop_assert_eq!(report.outcome(), if a == b { Equal } else { Partial });
        prop_assert_eq!(report.verified_records, u64::from((a & b).count_ones()));
    }
}

async fn verify_all(
    source: &MockBroker,
    target: &MockBroker,
) -> Result<Vec<(String, VerifyOutcome)>, VerifyError> {
    let progress = VerifyProgress::default();
    let reports = verify(
        &source.client(),
        &target.client(),
        |name| name.as_str() != "skipped",
        &progress,
    )
    .await?;
    assert_eq!(
        progress.done_offsets.into_inner(),
        progress.total_offsets.into_inner()
    );
    Ok(reports
        .iter()
        .map(|(partition, report)| (partition.to_string(), report.outcome()))
        .collect())
}

#[tokio::test]
async fn every_selected_topic_gets_a_report() {
    let (source, target) = (MockBroker::start().await, MockBroker::start().await);
    assert!(matches!(
        verify_all(&source, &target).await,
        Err(VerifyError::NoTopics)
    ));
    for name in ["absent", "altered", "cleaned", "same", "skipped"] {
        source.add_topic(name, batches().into());
    }
    assert!(matches!(
        verify_all(&source, &source).await,
        Err(VerifyError::SameCluster)
    ));
    let [a, b, c] = batches();
    target.add_topic("altered", vec![a, b, batch(6, &["a", "b", "X"])]);
    target.add_topic("cleaned", vec![c]);
    target.state().topics.get_mut("cleaned").unwrap().overrides = vec![("cleanup.policy", "compact")];
    target.add_topic("same", batches().into());
    let expected = [
        ("absent-0", Missing),
        ("altered-0", Different),
        ("cleaned-0", Partial),
        ("same-0", Equal),
    ];
    assert_eq!(
        verify_all(&source, &target).await.unwrap(),
        expected.map(|(name, outcome)| (name.to_owned(), outcome))
    );
}

#[tokio::test]
async fn retention_during_the_comparison_is_not_equal() {
    use kafka_protocol::messages::list_offsets_response::{
        ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
    };
    for (side, expected) in [(0, Partial), (1, Missing)] {
        let brokers = [MockBroker::start().await, MockBroker::start().await];
        for broker in &brokers {
            broker.add_topic("orders", batches().into());
        }
        brokers[side].state().topics.get_mut("orders").unwrap().start = 3;
        // The first ListOffsets response still has the old start offset.
        let mut is_first = true;
        brokers[side].override_responses(move |request| {
            (request.api == ApiKey::ListOffsets && std::mem::take(&mut is_first)).then(|| {
                let topic = ListOffsetsTopicResponse::default()
                    .with_name(kafka_client::wire("orders"))
                    .with_partitions(vec![ListOffsetsPartitionResponse::default().with_offset(0)]);
                request.respond(
                    &kafka_protocol::messages::ListOffsetsResponse::default().with_topics(vec![topic]),
                )
            })
        });
        assert_eq!(verify_all(&brokers[0], &brokers[1]).await.unwrap()[0].1, expected);
    }
}

#[tokio::test]
async fn a_batch_that_its_leader_reports_as_corrupt_is_a_difference() {
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    let (source, target) = (MockBroker::start().await, MockBroker::start().await);
    source.add_topic("orders", batches().into());
    let id = target.add_topic("orders", batches().into());
    target.override_responses(move |request| {
        let data = PartitionData::default().with_error_code(protocol::ErrorCode::CorruptMessage.code());
        let topic = FetchableTopicResponse::default()
            .with_topic_id(id.0)
            .with_partitions(vec![data]);
        (request.api == ApiKey::Fetch)
            .then(|| request.respond(&FetchResponse::default().with_responses(vec![topic])))
    });
    assert_eq!(verify_all(&source, &target).await.unwrap()[0].1, Different);
}
