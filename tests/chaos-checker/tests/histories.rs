//! Tests with random histories: a correct log never has an anomaly, and a log with one injected error always has one.

use chaos_checker::{Anomaly, Entry, Event, Outcome, Rules, check, read_history};
use proptest::{prelude::*, sample::Index};

const LAST_READER: u32 = 99;

/// What one step of the world does.
#[derive(Clone, Debug)]
enum Step {
    /// A producer sends to a partition. The log may or may not append the value, and the producer may or may not get a
    /// response.
    Send {
        producer: u32,
        partition: i32,
        taken: bool,
        told: bool,
    },
    /// A reader polls.
    Poll {
        reader: u32,
        partition: i32,
        limit: usize,
    },
    /// A reader seeks back to an earlier offset.
    Assign { reader: u32, partition: i32, to: Index },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (0..3_u32, 0..2_i32, prop::bool::weighted(0.9), prop::bool::weighted(0.8)).prop_map(
            |(producer, partition, taken, told)| Step::Send { producer, partition, taken, told }
        ),
        3 => (10..12_u32, 0..2_i32, 1..5_usize).prop_map(|(reader, partition, limit)| Step::Poll {
            reader,
            partition,
            limit
        }),
        1 => (10..12_u32, 0..2_i32, any::<Index>()).prop_map(|(reader, partition, to)| Step::Assign {
            reader,
            partition,
            to
        }),
    ]
}

/// Plays the steps on two partitions that lose nothing, and reads both to their ends.
fn play(steps: &[Step]) -> (Vec<Entry>, [Vec<u64>; 2]) {
    let mut logs: [Vec<u64>; 2] = Default::default();
    let mut positions = std::collections::HashMap::new();
    let mut history = Vec::new();
    let mut log_message = |process, event| {
        let at_ms = history.len() as u64;
        history.push(Entry {
            at_ms,
            process,
            event,
        });
    };
    for (value, step) in (1000_u64..).zip(steps) {
        match step {
            &Step::Send {
                producer,
                partition,
                taken,
                told,
            } => {
                let log = &mut logs[partition as usize];
                log_message(producer, Event::Invoked { partition, value });
                let offset = log.len() as i64;
                if taken {
                    log.push(value);
                }
                let outcome = match (taken, told) {
                    (true, true) => Outcome::Acknowledged { offset: Some(offset) },
                    (false, true) => Outcome::Refused {
                        error: "no".to_owned(),
                    },
                    (_, false) => Outcome::Unknown {
                        error: "silence".to_owned(),
                    },
                };
                log_message(
                    producer,
                    Event::Answered {
                        partition,
                        value,
                        outcome,
                    },
                );
            }
            &Step::Poll {
                reader,
                partition,
                limit,
            } => {
                let log = &logs[partition as usize];
                let from = *positions.entry((reader, partition)).or_insert(0);
                let to = (from + limit).min(log.len());
                positions.insert((reader, partition), to);
                let records = (from..to).map(|n| (n as i64, log[n])).collect();
                log_message(reader, Event::Polled { partition, records });
            }
            Step::Assign {
                reader,
                partition,
                to,
            } => {
                let (reader, partition) = (*reader, *partition);
                positions.insert((reader, partition), to.index(logs[partition as usize].len() + 1));
                log_message(reader, Event::Assigned { partition });
            }
        }
    }
    for (partition, log) in (0_i32..).zip(&logs) {
        let records = (0_i64..).zip(log.iter().copied()).collect();
        log_message(LAST_READER, Event::FinalRead { partition, records });
    }
    (history, logs)
}

/// Removes a value from all reads.
fn forget(history: &mut [Entry], gone: u64) {
    for entry in history {
        if let Event::Polled { records, .. } | Event::FinalRead { records, .. } = &mut entry.event {
            records.retain(|&(_, value)| value != gone);
        }
    }
}

fn acknowledged(history: &[Entry]) -> Vec<u64> {
    history
        .iter()
        .filter_map(|entry| match &entry.event {
            Event::Answered {
                value,
                outcome: Outcome::Acknowledged { .. },
                ..
            } => Some(*value),
            _ => None,
        })
        .collect()
}

proptest! {
    #[test]
    fn a_correct_log_has_no_anomalies(steps in prop::collection::vec(step(), 0..120)) {
        let (history, _) = play(&steps);
        prop_assert_eq!(check(&history, Rules::IDEMPOTENT).anomalies, vec![]);
    }

    #[test]
    fn a_removed_acknowledged_value_is_always_detected(
        steps in prop::collection::vec(step(), 1..120),
        which in any::<Index>(),
    ) {
        let (mut history, _) = play(&steps);
        let candidates = acknowledged(&history);
        prop_assume!(!candidates.is_empty());
        let gone = *which.get(&candidates);
        forget(&mut history, gone);
        let report = check(&history, Rules::IDEMPOTENT);
        let missed = report.anomalies.iter().any(|anomaly| match anomaly {
            Anomaly::LostWrite { value, .. } | Anomaly::Unseen { value, .. } => *value == gone,
            _ => false,
        });
        prop_assert!(missed && report.has_loss(), "{:?}", report.anomalies);
    }

    #[test]
    fn a_value_replaced_at_the_end_is_always_detected(
        steps in prop::collection::vec(step(), 1..120),
        which in any::<Index>(),
    ) {
        let (mut history, logs) = play(&steps);
        prop_assume!(!logs[0].is_empty());
        let at = which.index(logs[0].len());
        for entry in &mut history {
            if let Event::FinalRead { partition: 0, records } = &mut entry.event {
                records[at].1 = 7;
            }
        }
        let kinds = check(&history, Rules::IDEMPOTENT).by_kind();
        prop_assert!(kinds.contains_key("phantom"), "{kinds:?}");
    }

    #[test]
    fn a_history_round_trips_through_json_lines(steps in prop::collection::vec(step(), 0..60)) {
        let (history, _) = play(&steps);
        let text: String = history.iter().map(|entry| entry.to_line() + "\n").collect();
        prop_assert_eq!(read_history(text.as_bytes()).expect("what was written is read"), history);
    }
}
