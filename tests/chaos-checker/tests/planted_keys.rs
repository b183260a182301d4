//! Plants each anomaly of a compacted topic into a small correct history, and checks that exactly that anomaly and its
//! consequences are found.

use chaos_checker::{
    Anomaly, Entry, Event, Holder, KeyRecord, Outcome, Report, Rules, Verdict, check, read_history,
};

const PRODUCER: u32 = 1;
const ANOTHER: u32 = 2;
const READER: u32 = 3;
const LAST_READER: u32 = 4;

fn entry(process: u32, event: Event) -> Entry {
    Entry {
        at_ms: 0,
        process,
        event,
    }
}

/// A write by a process, and its outcome.
fn sent(process: u32, key: u32, version: u64, tombstone: bool, outcome: Outcome) -> [Entry; 2] {
    let invoked = Event::KeyInvoked {
        partition: 0,
        key,
        version,
        tombstone,
    };
    let responded = Event::KeyAnswered {
        partition: 0,
        key,
        version,
        outcome,
    };
    [entry(process, invoked), entry(process, responded)]
}

fn at(offset: i64) -> Outcome {
    Outcome::Acknowledged { offset: Some(offset) }
}

const SOMEWHERE: Outcome = Outcome::Acknowledged { offset: None };

fn unknown() -> Outcome {
    Outcome::Unknown {
        error: "silence".to_owned(),
    }
}

/// The timeout after which librdkafka bumps the producer epoch.
fn timed_out() -> Outcome {
    Outcome::Unknown {
        error: "Message production error: MessageTimedOut".to_owned(),
    }
}

fn refused() -> Outcome {
    Outcome::Refused {
        error: "INVALID_TIMESTAMP".to_owned(),
    }
}

const fn value(offset: i64, key: u32, version: u64) -> KeyRecord {
    KeyRecord {
        offset,
        key,
        version,
        tombstone: false,
    }
}

const fn tombstone(offset: i64, key: u32, version: u64) -> KeyRecord {
    KeyRecord {
        tombstone: true,
        ..value(offset, key, version)
    }
}

const KEY_1: KeyRecord = value(2, 1, 2);
const KEY_2: KeyRecord = value(1, 2, 1);
const KEY_3: KeyRecord = tombstone(4, 3, 2);
const LAST: KeyRecord = value(5, 9, 1);

/// Key 1 at offsets 0 and 2, key 2 at 1, key 3 at 3 and deleted at 4, key 9 at 5: all acknowledged.
fn six() -> Vec<Entry> {
    [
        (1, 1, false),
        (2, 1, false),
        (1, 2, false),
        (3, 1, false),
        (3, 2, true),
        (9, 1, false),
    ]
    .into_iter()
    .zip(0..)
    .flat_map(|((key, version, tombstone), offset)| sent(PRODUCER, key, version, tombstone, at(offset)))
    .collect()
}

fn polled(records: &[KeyRecord]) -> Entry {
    let records = records.to_vec();
    entry(
        READER,
        Event::KeysPolled {
            partition: 0,
            records,
        },
    )
}

fn held(holder: Holder, records: &[KeyRecord]) -> Entry {
    let event = Event::KeysAtTheEnd {
        partition: 0,
        holder,
        records: records.to_vec(),
    };
    entry(LAST_READER, event)
}

/// Adds the final reads of the six writes, each compacted differently: clients get the tombstone, replica 1 no longer
/// has it, and replica 2 also has the record that it deleted. The records in `more` follow.
fn end(history: &mut Vec<Entry>, more: &[KeyRecord]) {
    let with = |records: &[KeyRecord]| [records, more].concat();
    history.extend([
        held(Holder::Clients, &with(&[KEY_2, KEY_1, KEY_3, LAST])),
        held(Holder::Replica(1), &with(&[KEY_2, KEY_1, LAST])),
        held(
            Holder::Replica(2),
            &with(&[KEY_2, KEY_1, value(3, 3, 1), KEY_3, LAST]),
        ),
    ]);
}

/// The six writes, with the same final records for all holders.
fn end_with(records: &[KeyRecord]) -> Vec<Entry> {
    let mut history = six();
    let holders = [Holder::Clients, Holder::Replica(1), Holder::Replica(2)];
    history.extend(holders.map(|holder| held(holder, records)));
    history
}

/// The six writes, with different final records for replica 2 only.
fn end_where_replica_2_has(records: &[KeyRecord]) -> Vec<Entry> {
    let mut history = six();
    history.extend([
        held(Holder::Clients, &[KEY_2, KEY_1, KEY_3, LAST]),
        held(Holder::Replica(1), &[KEY_2, KEY_1, LAST]),
        held(Holder::Replica(2), records),
    ]);
    history
}

fn validate(history: &[Entry]) -> Report {
    check(history, Rules::IDEMPOTENT)
}

#[track_caller]
fn finds(history: &[Entry], expected: &[&str]) {
    let found = validate(history).anomalies;
    let kinds: Vec<_> = found.iter().map(Anomaly::kind).collect();
    assert_eq!(kinds, expected, "{found:?}");
}

#[test]
fn a_correct_history_has_no_anomalies() {
    let mut history = six();
    // Unknown and read: it was committed. Unknown and not read: it was not.
    history.extend(sent(PRODUCER, 4, 1, false, unknown()));
    history.extend(sent(PRODUCER, 4, 2, false, unknown()));
    history.extend(sent(PRODUCER, 5, 1, false, refused()));
    history.push(polled(&[value(0, 1, 1), KEY_2, KEY_1, LAST, value(6, 4, 1)]));
    end(&mut history, &[value(6, 4, 1)]);
    let report = validate(&history);
    assert_eq!((report.anomalies, report.counted), (vec![], vec![]));
    let keys = report.keys;
    assert_eq!((keys.keys, keys.sent, keys.tombstones), (6, 9, 1));
    assert_eq!((keys.acknowledged, keys.unknown), (6, 2));
    assert_eq!(
        (keys.polled, keys.at_the_end, keys.live, keys.tombstones_gone),
        (5, 5, 4, 0)
    );
    let text: String = history.iter().map(|entry| entry.to_line() + "\n").collect();
    let again = read_history(text.as_bytes()).expect("what was written is read");
    assert_eq!(again, history);
}

#[test]
fn a_deleted_key_may_be_gone_with_its_tombstone() {
    let history = end_with(&[KEY_2, KEY_1, LAST]);
    let report = validate(&history);
    assert_eq!((report.anomalies, report.keys.tombstones_gone), (vec![], 1));
}

#[test]
fn a_missing_key_is_reported_as_lost() {
    let lost = ["key-lost", "key-lost", "key-lost"];
    finds(&end_with(&[KEY_1, LAST]), &lost);
    assert!(validate(&end_with(&[KEY_1, LAST])).has_loss());
    // A loss on one replica is reported, whichever replica leads.
    finds(
        &end_where_replica_2_has(&[KEY_1, LAST]),
        &["key-lost", "key-diverged"],
    );
}

#[test]
fn a_key_that_was_read_and_is_gone_is_lost_even_if_unacknowledged() {
    let mut history = six();
    history.extend(sent(PRODUCER, 4, 1, false, unknown()));
    history.push(polled(&[value(6, 4, 1)]));
    end(&mut history, &[]);
    finds(&history, &["key-lost", "key-lost", "key-lost"]);
}

#[test]
fn a_key_without_its_last_write_is_stale() {
    let stale = ["key-stale", "key-stale", "key-stale"];
    let before = [value(0, 1, 1), KEY_2, LAST];
    finds(&end_with(&before), &stale);
    assert!(validate(&end_with(&before)).has_loss());
    finds(&end_where_replica_2_has(&before), &["key-stale", "key-diverged"]);
}

#[test]
fn an_acknowledgement_without_an_offset_must_be_kept_too() {
    let with = |writes: &[(u64, bool, Outcome)], more: &[KeyRecord]| {
        let mut history = six();
        for (version, tombstone, outcome) in writes {
            history.extend(sent(PRODUCER, 4, *version, *tombstone, outcome.clone()));
        }
        end(&mut history, more);
        history
    };
    let (lost, stale) = (["key-lost"; 3], ["key-stale"; 3]);
    let first = (1, false, at(6));
    finds(&with(&[(1, false, SOMEWHERE)], &[]), &lost);
    finds(
        &with(&[first.clone(), (2, false, SOMEWHERE)], &[value(6, 4, 1)]),
        &stale,
    );
    finds(
        &with(&[first.clone(), (2, false, SOMEWHERE)], &[value(7, 4, 2)]),
        &[],
    );
    finds(&with(&[first, (2, true, SOMEWHERE)], &[]), &[]);
}

#[test]
fn a_resurrected_key_is_detected() {
    let history = end_where_replica_2_has(&[KEY_2, KEY_1, value(3, 3, 1), LAST]);
    finds(&history, &["key-resurrected", "key-diverged"]);
    // A replica that was down for longer than tombstones are retained never received the tombstone.
    let rules = Rules {
        resurrections: Verdict::Counted,
        ..Rules::IDEMPOTENT
    };
    let report = check(&history, rules);
    assert_eq!((report.anomalies.len(), report.counted.len()), (0, 2));
    // That allowance covers no other anomaly.
    let stale = end_where_replica_2_has(&[value(0, 1, 1), KEY_2, LAST]);
    assert_eq!(check(&stale, rules).anomalies.len(), 2);
}

#[test]
fn a_missing_key_needs_a_tombstone_that_may_have_been_last() {
    let gone_with = |tombstone: [Entry; 2]| {
        let mut history = six();
        history.extend(tombstone);
        let rest = [KEY_1, LAST];
        let holders = [Holder::Clients, Holder::Replica(1)];
        history.extend(holders.map(|holder| held(holder, &rest)));
        history
    };
    finds(&gone_with(sent(PRODUCER, 2, 2, true, unknown())), &[]);
    // The tombstone was rejected.
    finds(
        &gone_with(sent(PRODUCER, 2, 2, true, refused())),
        &["key-lost"; 2],
    );
    // The write is not a tombstone.
    finds(
        &gone_with(sent(PRODUCER, 2, 2, false, unknown())),
        &["key-lost"; 2],
    );
    // The tombstone came earlier in its process's order. A process that has ended may still have had it in flight.
    finds(
        &gone_with(sent(PRODUCER, 2, 0, true, unknown())),
        &["key-lost"; 2],
    );
    finds(&gone_with(sent(ANOTHER, 2, 0, true, unknown())), &[]);
}

#[test]
fn a_key_version_regression_is_detected() {
    let mut history = six();
    end(&mut history, &[value(6, 1, 1)]);
    finds(&history, &["key-went-back"]);
    // The same version appears twice.
    let mut history = six();
    end(&mut history, &[value(6, 1, 2)]);
    finds(&history, &["key-went-back"]);
    let lenient = check(&history, Rules::AT_LEAST_ONCE);
    assert_eq!((lenient.anomalies.len(), lenient.counted.len()), (0, 1));
    // The regression is found even if compaction has since removed the record.
    let mut history = six();
    history.push(polled(&[value(6, 1, 1)]));
    history.extend(sent(PRODUCER, 1, 3, false, at(7)));
    history.extend([
        held(Holder::Clients, &[KEY_2, KEY_3, LAST, value(7, 1, 3)]),
        held(Holder::Replica(1), &[KEY_2, LAST, value(7, 1, 3)]),
    ]);
    finds(&history, &["key-went-back"]);
}

#[test]
fn a_producer_may_resend_a_key_after_a_failed_send() {
    let mut history = six();
    history.extend(sent(PRODUCER, 4, 1, false, timed_out()));
    end(&mut history, &[value(6, 1, 1)]);
    let report = validate(&history);
    assert_eq!((report.anomalies.len(), report.counted.len()), (0, 1));
}

#[test]
fn in_flight_writes_of_a_dead_process_may_arrive_late_unless_resolved() {
    let late = |outcome| {
        let mut history: Vec<_> = sent(ANOTHER, 1, 0, false, outcome).into();
        history.extend(six());
        end(&mut history, &[value(6, 1, 0)]);
        history
    };
    let report = validate(&late(unknown()));
    assert_eq!((report.anomalies.len(), report.counted.len()), (0, 1));
    finds(&late(at(6)), &["key-went-back"]);
}

#[test]
fn a_write_that_was_never_sent_is_a_phantom() {
    let with = |more: KeyRecord| {
        let mut history = six();
        history.extend(sent(PRODUCER, 4, 1, false, unknown()));
        history.extend(sent(PRODUCER, 5, 1, false, refused()));
        end(&mut history, &[more]);
        history
    };
    finds(&with(value(6, 4, 1)), &[]);
    finds(&with(value(6, 7, 1)), &["key-phantom"]);
    finds(&with(value(6, 4, 2)), &["key-phantom"]);
    finds(&with(tombstone(6, 4, 1)), &["key-phantom"]);
    finds(&with(value(6, 5, 1)), &["key-phantom"]);
}

#[test]
fn two_writes_at_one_offset_are_detected() {
    let mut history = end_where_replica_2_has(&[value(1, 4, 1), KEY_1, LAST]);
    history.extend(sent(PRODUCER, 4, 1, false, unknown()));
    // The record takes the offset of key 2, which replica 2 therefore lacks.
    let more = ["key-lost", "key-diverged", "key-diverged"];
    finds(&history, &[&["key-offsets"][..], &more].concat());
}

#[test]
fn a_last_value_withheld_from_a_reader_is_a_skip() {
    let with = |polls: &[Entry]| {
        let mut history = six();
        history.extend_from_slice(polls);
        end(&mut history, &[]);
        history
    };
    finds(&with(&[polled(&[KEY_2]), polled(&[LAST])]), &["key-skip"]);
    finds(&with(&[polled(&[KEY_2, LAST])]), &["key-skip"]);
    // Records that compaction may have removed by then, including a tombstone, are not skips.
    finds(&with(&[polled(&[KEY_2, KEY_1, LAST])]), &[]);
}

#[test]
fn an_unrequested_rewind_is_detected_but_a_seek_is_not() {
    let with = |polls: &[Entry]| {
        let mut history = six();
        history.extend_from_slice(polls);
        end(&mut history, &[]);
        history
    };
    let again = [polled(&[KEY_2, KEY_1]), polled(&[KEY_1])];
    finds(&with(&again), &["key-thrown-back"]);
    let assigned = entry(READER, Event::KeyAssigned { partition: 0 });
    finds(&with(&[again[0].clone(), assigned, again[1].clone()]), &[]);
    // Files that hold the same offsets twice.
    finds(
        &end_where_replica_2_has(&[KEY_2, KEY_1, KEY_2, LAST]),
        &["key-thrown-back"],
    );
}

#[test]
fn replica_disagreement_is_detected_even_if_both_are_plausible() {
    let mut history = end_where_replica_2_has(&[KEY_2, KEY_1, LAST, value(6, 2, 2)]);
    history.extend(sent(PRODUCER, 2, 2, false, unknown()));
    finds(&history, &["key-diverged"]);
    let mut history = end_where_replica_2_has(&[KEY_2, KEY_1, LAST, value(6, 4, 1)]);
    history.extend(sent(PRODUCER, 4, 1, false, unknown()));
    finds(&history, &["key-diverged"]);
}

#[test]
fn a_log_that_was_never_compacted_is_inconclusive() {
    let all = [value(0, 1, 1), KEY_2, KEY_1, value(3, 3, 1), KEY_3, LAST];
    finds(&end_where_replica_2_has(&all), &["not-compacted"]);
    // A log with nothing to compact is inconclusive too.
    let mut history: Vec<_> = sent(PRODUCER, 1, 1, false, at(0)).into();
    let holders = [Holder::Clients, Holder::Replica(1)];
    history.extend(holders.map(|holder| held(holder, &[value(0, 1, 1)])));
    finds(&history, &["not-compacted"; 2]);
}

#[test]
fn a_history_without_final_reads_is_inconclusive() {
    let mut history = six();
    history.push(held(Holder::Clients, &[KEY_2, KEY_1, LAST]));
    finds(&history, &["key-no-final-read"]);
    let mut history = six();
    history.push(held(Holder::Replica(1), &[KEY_2, KEY_1, LAST]));
    finds(&history, &["key-no-final-read"]);
    finds(&six(), &["key-no-final-read"; 2]);
}
