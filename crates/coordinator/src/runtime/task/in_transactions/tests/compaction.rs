//! Tests that a log loads to the same state after real compaction.

use std::sync::atomic::AtomicBool;

use storage::{CompactionRunOptions, IoThrottler};

use super::*;
use crate::random::SplitMix64;

const PRODUCERS: usize = 3;
const STEPS: usize = 150;
/// A segment ends with nearly every marker, and all segments but the last can be compacted.
const SETTINGS: [(&str, &str); 2] = [("segment.ms", "1"), ("delete.retention.ms", "0")];

impl Bench {
    /// Compacts the log and returns the number of removed records.
    fn compact(&self, now_ms: i64) -> u64 {
        let log = self.broker.logs.get(self.partition.tp()).expect("open");
        log.flush().expect("flushes");
        let resources = CompactionRunOptions {
            map_bytes: 1 << 20,
            load_factor: 0.9,
            io_buffer: 4096,
            throttle: &IoThrottler::new(f64::MAX),
            tombstones_from_ms: now_ms,
            stopping: &AtomicBool::new(false),
        };
        let committed = self.partition.offsets().high_watermark;
        let dirtiness = log
            .dirtiness(committed, storage::TombstoneRemovalBounds::UNREPLICATED, now_ms)
            .expect("read");
        let done = log.compact(&dirtiness, now_ms, &resources).expect("compacts");
        done.records_read - done.records_kept
    }
}

#[tokio::test]
async fn a_compacted_log_loads_the_same_state() {
    for seed in 0..4 {
        let bench = Bench::with(&SETTINGS).await;
        let mut random = SplitMix64(seed);
        let mut epochs = [0; PRODUCERS];
        let mut gone = 0;
        for step in 0..STEPS {
            let partition = random.below(4) as i32;
            let at = random.below(PRODUCERS);
            let producer = ProducerId(at as i64);
            match random.below(10) {
                0..3 => assert!(bench.commit_at(partition, step as i64).await.is_ok()),
                3..7 => {
                    let writer = TransactionalProducerContext {
                        producer_id: producer,
                        epoch: ProducerEpoch(epochs[at]),
                        permit: bench.permit_for(producer, epochs[at], V2),
                    };
                    let committed = bench.commit_as(writer, partition, step as i64).await;
                    assert_eq!(committed, Ok(()));
                }
                7..9 => {
                    let end = if random.once_in(3) { Abort } else { Commit };
                    epochs[at] += 1;
                    let ended = bench.end_for(producer, end, epochs[at], 0, V2).await;
                    assert_eq!(ended, Ok(()));
                }
                _ => {
                    gone += bench.compact(step as i64);
                    bench.assert_a_load_finds_the_same().await;
                }
            }
        }
        assert!(gone > 0, "nothing was compacted with seed {seed}");
        bench.end().await;
    }
}
