//! Tests for transaction validation of appends, rule by rule and with random histories against a model.

use proptest::prelude::*;
use protocol::batch::TransactionOutcome;

use super::*;
use crate::format::TransactionIndexEntry;

const PRODUCER: ProducerId = ProducerId(1);
const LED: LeaderEpoch = LeaderEpoch(4);
const PLAIN: i16 = 0;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x30;

fn batch(attributes: i16, epoch: i16, sequence: i32, base_offset: i64) -> BatchHeader {
    BatchHeader {
        base_offset: Offset(base_offset),
        size: 78,
        leader_epoch: LED,
        crc: 0,
        attributes,
        last_offset_delta: 0,
        base_timestamp: base_offset,
        max_timestamp: base_offset,
        producer_id: Some(PRODUCER),
        producer_epoch: ProducerEpoch(epoch),
        base_sequence: sequence,
        record_count: 1,
    }
}

fn marker(end: TransactionOutcome, coordinator: i32) -> EndMarker {
    EndMarker {
        end,
        coordinator_epoch: CoordinatorEpoch(coordinator),
    }
}

/// A partition that one producer writes to, through its leader.
#[derive(Default)]
struct Partition {
    state: ProducerState,
    end: i64,
}

impl Partition {
    fn append(
        &mut self,
        origin: AppendOrigin,
        attributes: i16,
        epoch: i16,
        sequence: i32,
    ) -> Result<SequenceCheck, ProducerError> {
        let header = batch(attributes, epoch, sequence, self.end);
        let admitted = self.state.admit(&header, None, origin, LED)?;
        if admitted == SequenceCheck::New {
            self.state.apply_batch(&header, None);
            self.end += 1;
        }
        Ok(admitted)
    }

    fn end(
        &mut self,
        version: TransactionVersion,
        epoch: i16,
        coordinator: i32,
    ) -> Result<(), ProducerError> {
        let (header, marker) = (
            batch(CONTROL, epoch, -1, self.end),
            marker(TransactionOutcome::Abort, coordinator),
        );
        self.state
            .admit(&header, Some(marker), AppendOrigin::Marker(version), LED)?;
        self.state.apply_batch(&header, Some(marker));
        if version == TransactionVersion::V1 {
            self.state.void_guards(PRODUCER, header.base_offset);
        }
        self.end += 1;
        Ok(())
    }

    fn guard(&self, version: TransactionVersion, epoch: i16) -> TransactionVerificationStatus {
        match self.state.join(PRODUCER, ProducerEpoch(epoch), version, LED) {
            Ok(TransactionVerification::Ask(guard)) => TransactionVerificationStatus::Begin(guard),
            other => panic!("{other:?}"),
        }
    }
}

fn not_begun() -> ProducerError {
    TransactionError::NotBegun {
        producer_id: PRODUCER,
    }
    .into()
}

fn fenced(current: i16, found: i16) -> ProducerError {
    SequenceError::InvalidEpoch {
        producer_id: PRODUCER,
        current: ProducerEpoch(current),
        found: ProducerEpoch(found),
    }
    .into()
}

const NEW: Result<SequenceCheck, ProducerError> = Ok(SequenceCheck::New);

#[test]
fn only_the_first_batch_of_a_transaction_needs_a_guard() {
    let (mut partition, inside) = (
        Partition::default(),
        AppendOrigin::Client(TransactionVerificationStatus::Inside),
    );
    assert_eq!(partition.append(inside, TRANSACTIONAL, 0, 0), Err(not_begun()));
    let guard = partition.guard(TransactionVersion::V1, 0);
    assert_eq!(
        partition.append(AppendOrigin::Client(guard), TRANSACTIONAL, 0, 0),
        NEW
    );
    let joined = partition
        .state
        .join(PRODUCER, ProducerEpoch(0), TransactionVersion::V1, LED);
    assert_eq!(joined, Ok(TransactionVerification::Open));
    assert_eq!(partition.append(inside, TRANSACTIONAL, 0, 1), NEW);
    assert_eq!(
        partition.append(inside, PLAIN, 0, 2),
        Err(TransactionError::Outside {
            producer_id: PRODUCER,
            first_offset: Offset(0)
        }
        .into())
    );
    // A batch of the next epoch would end with this transaction.
    let next = AppendOrigin::Client(partition.guard(TransactionVersion::V2, 1));
    assert_eq!(
        partition.append(next, TRANSACTIONAL, 1, 0),
        Err(TransactionError::StillOpen {
            producer_id: PRODUCER,
            first_offset: Offset(0)
        }
        .into())
    );
    partition.end(TransactionVersion::V1, 0, 7).expect("ends");
    assert_eq!(partition.append(inside, TRANSACTIONAL, 0, 2), Err(not_begun()));
    assert_eq!(partition.append(inside, PLAIN, 0, 2), NEW);
}

/// A late batch: the coordinator verified it before the transaction ended, and responded that the transaction was open.
#[test]
fn a_batch_is_never_appended_after_the_end_of_its_transaction() {
    for had_data in [false, true] {
        let mut partition = Partition::default();
        if had_data {
            let first = AppendOrigin::Client(partition.guard(TransactionVersion::V1, 0));
            assert_eq!(partition.append(first, TRANSACTIONAL, 0, 0), NEW);
            partition.end(TransactionVersion::V1, 0, 7).expect("ends");
        }
        let late = partition.guard(TransactionVersion::V1, 0);
        partition.end(TransactionVersion::V1, 0, 7).expect("ends");
        let sequence = i32::from(had_data);
        assert_eq!(
            partition.append(AppendOrigin::Client(late), TRANSACTIONAL, 0, sequence),
            Err(not_begun())
        );
        let next = partition.guard(TransactionVersion::V1, 0);
        assert_eq!(
            partition.append(AppendOrigin::Client(next), TRANSACTIONAL, 0, sequence),
            NEW
        );
    }
    // Under V2 the marker has the next epoch, and so fences the batch.
    let mut partition = Partition::default();
    let late = partition.guard(TransactionVersion::V2, 0);
    partition.end(TransactionVersion::V2, 1, 7).expect("ends");
    assert_eq!(
        partition.append(AppendOrigin::Client(late), TRANSACTIONAL, 0, 0),
        Err(fenced(1, 0))
    );
}

/// A V2 producer starts its next transaction while the previous one's markers are still in flight.
#[test]
fn a_marker_does_not_invalidate_a_guard_of_the_next_epoch() {
    let mut partition = Partition::default();
    let first = AppendOrigin::Client(partition.guard(TransactionVersion::V2, 0));
    assert_eq!(partition.append(first, TRANSACTIONAL, 0, 0), NEW);
    let next = partition.guard(TransactionVersion::V2, 1);
    partition.end(TransactionVersion::V2, 1, 7).expect("ends");
    // The coordinator did not receive the response, and resends the marker.
    partition.end(TransactionVersion::V2, 1, 7).expect("again");
    assert_eq!(
        partition.append(AppendOrigin::Client(next), TRANSACTIONAL, 1, 0),
        NEW
    );
    // If the marker is resent once more, it must not end the current transaction.
    assert_eq!(partition.end(TransactionVersion::V2, 1, 7), Err(fenced(1, 1)));
    partition.end(TransactionVersion::V2, 2, 7).expect("ends");
}

#[test]
fn markers_of_older_epochs_are_rejected() {
    let mut partition = Partition::default();
    partition.end(TransactionVersion::V1, 3, 7).expect("ends");
    assert_eq!(partition.end(TransactionVersion::V1, 2, 7), Err(fenced(3, 2)));
    assert_eq!(
        partition.end(TransactionVersion::V1, 3, 6),
        Err(TransactionError::CoordinatorFenced {
            producer_id: PRODUCER,
            current: CoordinatorEpoch(7),
            found: CoordinatorEpoch(6)
        }
        .into())
    );
    partition.end(TransactionVersion::V1, 3, 8).expect("a newer one");
    partition.end(TransactionVersion::V1, 5, 8).expect("a fence");
    let refused = partition
        .state
        .join(PRODUCER, ProducerEpoch(4), TransactionVersion::V1, LED);
    assert_eq!(
        refused.map_err(ProducerError::from),
        Err(fenced(5, 4)),
        "before anybody is asked"
    );
}

#[test]
fn a_guard_is_valid_only_for_its_producer_and_leader_epoch() {
    let partition = Partition::default();
    let guard = partition.guard(TransactionVersion::V1, 0);
    let header = batch(TRANSACTIONAL, 1, 0, 0);
    let admit = |header, leader_epoch| {
        let origin = AppendOrigin::Client(guard);
        partition.state.admit(header, None, origin, leader_epoch)
    };
    assert_eq!(admit(&header, LED), Err(not_begun()), "another epoch");
    let header = batch(TRANSACTIONAL, 0, 0, 0);
    assert_eq!(
        admit(&header, LED.next()),
        Err(TransactionError::NewLeadership {
            taken_in: LED,
            leader_epoch: LED.next()
        }
        .into())
    );
    assert_eq!(admit(&header, LED), NEW);
}

#[test]
fn a_guard_of_another_leader_epoch_cannot_join_an_open_transaction() {
    let mut partition = Partition::default();
    let origin = AppendOrigin::Coordinator(partition.guard(TransactionVersion::V1, 0));
    assert_eq!(partition.append(origin, TRANSACTIONAL, 0, 0), NEW);
    let led_again = TransactionError::NewLeadership {
        taken_in: LED,
        leader_epoch: LED.next(),
    };
    let header = batch(TRANSACTIONAL, 0, 0, 0);
    let admitted = partition.state.admit(&header, None, origin, LED.next());
    assert_eq!(admitted, Err(led_again.into()));
}

#[test]
fn an_unknown_v2_producer_must_start_at_sequence_zero() {
    let mut partition = Partition::default();
    let v2 = AppendOrigin::Client(partition.guard(TransactionVersion::V2, 0));
    let refused = partition.append(v2, TRANSACTIONAL, 0, 5);
    let expected = SequenceError::OutOfOrder {
        producer_id: PRODUCER,
        expected: 0,
        found: 5,
    };
    assert_eq!(refused, Err(expected.into()));
    let v1 = AppendOrigin::Client(partition.guard(TransactionVersion::V1, 0));
    assert_eq!(partition.append(v1, TRANSACTIONAL, 0, 5), NEW);
}

#[test]
fn coordinator_batches_are_never_duplicates() {
    let mut partition = Partition::default();
    let guard = partition.guard(TransactionVersion::V2, 0);
    assert_eq!(
        partition.append(AppendOrigin::Coordinator(guard), TRANSACTIONAL, 0, 0),
        NEW
    );
    let inside = AppendOrigin::Coordinator(TransactionVerificationStatus::Inside);
    assert_eq!(partition.append(inside, TRANSACTIONAL, 0, 0), NEW);
    partition.end(TransactionVersion::V2, 1, 7).expect("ends");
    assert_eq!(partition.append(inside, TRANSACTIONAL, 0, 0), Err(fenced(1, 0)));
    assert_eq!(partition.append(inside, TRANSACTIONAL, 1, 0), Err(not_begun()));
}

#[test]
fn only_markers_may_be_control_records() {
    let mut partition = Partition::default();
    let refused = Err(TransactionError::ControlRecords.into());
    for origin in [
        AppendOrigin::Client(TransactionVerificationStatus::Unverified),
        AppendOrigin::Coordinator(TransactionVerificationStatus::Unverified),
        AppendOrigin::Marker(TransactionVersion::V1),
    ] {
        assert_eq!(partition.append(origin, CONTROL, 0, -1), refused, "{origin:?}");
    }
    let marker = AppendOrigin::Marker(TransactionVersion::V1);
    assert_eq!(partition.append(marker, TRANSACTIONAL, 0, 0), refused);
}

/// One operation in a partition with a few producers.
#[derive(Clone, Copy, Debug)]
enum Step {
    Write(i64),
    End(i64, TransactionOutcome),
    Commit(usize),
    Restart,
}

fn any_step() -> impl Strategy<Value = Step> {
    let end = prop_oneof![Just(TransactionOutcome::Abort), Just(TransactionOutcome::Commit)];
    prop_oneof![
        4 => (0..4_i64).prop_map(Step::Write),
        3 => (0..4_i64, end).prop_map(|(producer, end)| Step::End(producer, end)),
        3 => (0..6_usize).prop_map(Step::Commit),
        1 => Just(Step::Restart),
    ]
}

/// A transaction as the test remembers it.
struct Transaction {
    producer: i64,
    first: i64,
    marker: Option<i64>,
}

proptest! {
    /// Checks the last stable offset against its definition. It never decreases, and a snapshot preserves it.
    #[test]
    fn stable_offsets_are_committed_and_decided(steps in proptest::collection::vec(any_step(), 0..80)) {
        let mut state = ProducerState::new();
        let (mut end, mut committed, mut stable) = (0, 0, Offset::ZERO);
        let mut transactions: Vec<Transaction> = Vec::new();
        for step in steps {
            match step {
                Step::Write(producer) => {
                    let open = |t: &Transaction| t.producer == producer && t.marker.is_none();
                    if !transactions.iter().any(open) {
                        transactions.push(Transaction { producer, first: end, marker: None });
                    }
                    let header = BatchHeader { producer_id: Some(ProducerId(producer)), ..batch(TRANSACTIONAL, 0, 0, end) };
                    prop_assert_eq!(state.apply_batch(&header, None), None);
                    end += 1;
                }
                Step::End(producer, how) => {
                    let header = BatchHeader { producer_id: Some(ProducerId(producer)), ..batch(CONTROL, 0, -1, end) };
                    let entry = state.apply_batch(&header, Some(marker(how, 0)));
                    let own = transactions.iter().position(|t| t.producer == producer && t.marker.is_none());
                    let first = own.map(|own| {
                        transactions[own].marker = Some(end);
                        transactions[own].first
                    });
                    let others = transactions.iter().filter(|t| t.marker.is_none()).map(|t| t.first).min();
                    let aborted = first.filter(|_| how == TransactionOutcome::Abort).map(|first| TransactionIndexEntry {
                        producer_id: ProducerId(producer),
                        first_offset: Offset(first),
                        last_offset: Offset(end),
                        last_stable_offset: Offset(others.unwrap_or(end + 1)),
                    });
                    prop_assert_eq!(entry, aborted);
                    end += 1;
                }
                Step::Commit(more) => committed = (committed + more as i64).min(end),
                Step::Restart => {
                    let again = ProducerState::from_snapshot(&state.snapshot_bytes()).expect("own bytes");
                    prop_assert_eq!(&again, &state);
                    // Transactions that ended before a restart count as final.
                    transactions.retain(|t| t.marker.is_none());
                    state = again;
                }
            }
            let holds = |t: &&Transaction| t.marker.is_none_or(|marker| marker >= committed);
            let first = transactions.iter().filter(holds).map(|t| t.first).min();
            let expected = Offset(first.map_or(committed, |first| first.min(committed)));
            prop_assert_eq!(state.last_stable_offset(Offset(committed)), expected);
            prop_assert!(expected >= stable);
            stable = expected;
        }
    }
}

/// Transactional offset commits have no sequence numbers that would reveal that they are late.
#[test]
fn verification_of_one_transaction_does_not_admit_a_batch_to_the_next() {
    let mut partition = Partition::default();
    let late = AppendOrigin::Coordinator(partition.guard(TransactionVersion::V1, 0));
    for admitted in [NEW, Err(not_begun())] {
        let begins = AppendOrigin::Coordinator(partition.guard(TransactionVersion::V1, 0));
        assert_eq!(partition.append(begins, TRANSACTIONAL, 0, 0), NEW);
        assert_eq!(partition.append(late, TRANSACTIONAL, 0, 0), admitted);
        partition.end(TransactionVersion::V1, 0, 7).expect("ends");
    }
}

#[test]
fn a_guard_stays_invalid_after_its_producer_has_expired() {
    for (version, marker_epoch) in [(TransactionVersion::V1, 0), (TransactionVersion::V2, 1)] {
        let mut partition = Partition::default();
        let ask = |partition: &Partition| match partition.state.join(PRODUCER, ProducerEpoch(0), version, LED)
        {
            Ok(TransactionVerification::Ask(guard)) => {
                AppendOrigin::Client(TransactionVerificationStatus::Begin(guard))
            }
            other => panic!("{other:?}"),
        };
        let before_the_marker = ask(&partition);
        partition.end(version, marker_epoch, 0).expect("aborted");
        partition.state.expired.end = partition.state.end;
        partition.state.remove_expired(PRODUCER, partition.state.end, 0);
        assert!(partition.state.is_empty());
        let not_begun = TransactionError::NotBegun {
            producer_id: PRODUCER,
        };
        assert_eq!(
            partition.append(before_the_marker, TRANSACTIONAL, 0, 0),
            Err(not_begun.into())
        );
        let after_the_marker = ask(&partition);
        assert_eq!(
            partition.append(after_the_marker, TRANSACTIONAL, 0, 0),
            Ok(SequenceCheck::New)
        );
    }
}
