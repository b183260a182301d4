use std::collections::VecDeque;

use proptest::prelude::*;
use protocol::batch::BatchBuilder;

use super::*;

const NOT_LEADER: ErrorCode = ErrorCode::NotLeaderOrFollower;
const GAP: ErrorCode = ErrorCode::OutOfOrderSequenceNumber;

fn sequences(partition: i32, header: &BatchBuilder) -> Option<BatchSequenceRange> {
    let batch = header.build_records(&[(None, None)]);
    BatchSequenceRange::of(
        TopicHash::of(&TopicRef::Name("orders".into())),
        PartitionIndex(partition),
        &batch,
    )
}

fn header(base_sequence: i32) -> BatchBuilder {
    BatchBuilder {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence,
        ..BatchBuilder::default()
    }
}

/// A batch of one record.
fn batch(sequence: i32) -> BatchSequenceRange {
    sequences(0, &header(sequence)).unwrap()
}

#[test]
fn a_rejection_propagates_to_later_batches_until_the_producer_retries() {
    let (mut refused, now) = (RejectedProduceBatches::default(), Instant::now());
    refused.reject(batch(i32::MAX - 1), NOT_LEADER, now);
    assert_eq!(refused.arrive(batch(i32::MAX), now), Some(NOT_LEADER));
    assert_eq!(refused.arrive(batch(0), now), Some(NOT_LEADER));
    for sequence in [i32::MAX - 1, i32::MAX, 0, 1] {
        assert_eq!(refused.arrive(batch(sequence), now), None);
    }
}

#[test]
fn a_batch_after_a_rejected_one_is_failed_at_most_once() {
    let (mut refused, now) = (RejectedProduceBatches::default(), Instant::now());
    refused.reject(batch(3), NOT_LEADER, now);
    assert_eq!(refused.arrive(batch(4), now), Some(NOT_LEADER));
    assert_eq!(refused.arrive(batch(4), now), None);

    refused.reject(batch(5), NOT_LEADER, now);
    assert_eq!(refused.arrive(batch(6), now + KEPT_FOR * 2), None);
    assert_eq!(refused.errors.capacity(), 0);
}

#[test]
fn other_partitions_producers_and_epochs_are_unaffected() {
    let (mut refused, now) = (RejectedProduceBatches::default(), Instant::now());
    refused.reject(batch(3), NOT_LEADER, now);
    let of = |producer_id, producer_epoch| BatchBuilder {
        producer_id,
        producer_epoch,
        ..header(4)
    };
    for (partition, header) in [(1, of(7, 0)), (0, of(8, 0)), (0, of(7, 1))] {
        assert_eq!(refused.arrive(sequences(partition, &header).unwrap(), now), None);
    }
    assert!(sequences(0, &of(-1, -1)).is_none());
}

#[test]
fn permanent_errors_are_not_propagated_to_the_next_batch() {
    for error in [ErrorCode::MessageTooLarge, ErrorCode::CorruptMessage, GAP] {
        let (mut refused, now) = (RejectedProduceBatches::default(), Instant::now());
        assert_eq!(refused.reject(batch(3), error, now), error);
        assert_eq!(refused.arrive(batch(4), now), None);
        assert_eq!(refused.reject(batch(4), GAP, now), GAP);
    }
}

#[test]
fn memory_is_bounded() {
    let (mut refused, now) = (RejectedProduceBatches::default(), Instant::now());
    for sequence in 0..3 * LIMIT as i32 {
        refused.reject(batch(sequence), NOT_LEADER, now);
        assert!(refused.errors.len() <= LIMIT);
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Send,
    Arrive,
    Append,
    Response,
    Receive,
    ChangeRole,
}

type Outcome = Result<(), ErrorCode>;

/// A producer that behaves as librdkafka does, one connection, and a log whose leader resigns and resumes.
#[derive(Default)]
struct Model {
    acknowledged: i32,
    to_send: i32,
    in_flight: usize,
    /// After an error, the producer sends nothing until all responses have arrived.
    draining: bool,
    requests: VecDeque<i32>,
    /// The started appends. They have no outcome while they wait for the disk.
    begun: VecDeque<(i32, Option<Outcome>)>,
    /// The batches that were rejected on arrival.
    rejected_early: Vec<i32>,
    answers: VecDeque<(i32, Outcome)>,
    refused: RejectedProduceBatches,
    resigned: bool,
    log_end: i32,
}

impl Model {
    fn take(&mut self, step: Step, now: Instant) -> Option<()> {
        match step {
            Step::Send if self.in_flight < 5 && !self.draining => {
                self.requests.push_back(self.to_send);
                self.to_send += 1;
                self.in_flight += 1;
            }
            Step::Send => {}
            Step::Arrive => {
                let sequence = self.requests.pop_front()?;
                let error = self.refused.arrive(batch(sequence), now).or_else(|| {
                    self.resigned
                        .then(|| self.refused.reject(batch(sequence), NOT_LEADER, now))
                });
                self.rejected_early.extend(error.map(|_| sequence));
                self.begun.push_back((sequence, error.map(Err)));
            }
            Step::Append => {
                let (sequence, outcome) = self.begun.iter_mut().find(|(_, outcome)| outcome.is_none())?;
                *outcome = Some(match *sequence {
                    _ if self.resigned => Err(NOT_LEADER),
                    sequence if sequence > self.log_end => Err(GAP),
                    sequence => {
                        self.log_end = self.log_end.max(sequence + 1);
                        Ok(())
                    }
                });
            }
            Step::Response => {
                let (sequence, outcome) = *self.begun.front()?;
                let mut outcome = outcome?;
                self.begun.pop_front();
                if !self.rejected_early.contains(&sequence) {
                    // A leader that has resigned fails every batch, whether or not it was appended.
                    outcome = outcome.and(if self.resigned { Err(NOT_LEADER) } else { Ok(()) });
                    outcome = outcome.map_err(|error| self.refused.reject(batch(sequence), error, now));
                }
                self.rejected_early.retain(|&early| early != sequence);
                self.answers.push_back((sequence, outcome));
            }
            Step::Receive => {
                let (sequence, outcome) = self.answers.pop_front()?;
                assert_ne!(outcome, Err(GAP), "sequence {sequence}");
                self.in_flight -= 1;
                match outcome {
                    Ok(()) => self.acknowledged = sequence + 1,
                    Err(_) => self.draining = true,
                }
                if self.in_flight == 0 {
                    (self.draining, self.to_send) = (false, self.acknowledged);
                }
            }
            Step::ChangeRole => self.resigned = !self.resigned,
        }
        Some(())
    }
}

const WORK: [Step; 5] = [
    Step::Send,
    Step::Arrive,
    Step::Append,
    Step::Response,
    Step::Receive,
];

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![8 => prop::sample::select(&WORK[..]), 2 => Just(Step::Send), 1 => Just(Step::ChangeRole)]
}

proptest! {
    #[test]
    fn a_correct_producer_sees_no_sequence_gap_and_makes_progress(steps in prop::collection::vec(step(), 0..400)) {
        let (mut model, now) = (Model::default(), Instant::now());
        for step in steps {
            model.take(step, now);
        }
        model.resigned = false;
        let before = model.acknowledged;
        for step in WORK.into_iter().cycle().take(30 * WORK.len()) {
            model.take(step, now);
        }
        prop_assert!(model.acknowledged >= before + 10);
    }
}
