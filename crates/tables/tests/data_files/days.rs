//! Files that are split by day.

use std::collections::BTreeSet;
use std::ops::Range;

use super::*;

const DAY_MS: i64 = 86_400_000;

/// The files for records with these timestamps and sizes.
fn split(
    all: impl IntoIterator<Item = (Option<i64>, usize)>,
    retained_ms: Option<Range<i64>>,
) -> Vec<DataFile> {
    let all = all
        .into_iter()
        .zip(0..)
        .map(|((timestamp_ms, size), offset)| SourceRecord {
            offset,
            timestamp_ms,
            value: Some(vec![0; size].into()),
            ..SourceRecord::default()
        });
    let all: Vec<_> = all.collect();
    let mut builder =
        FileBuilder::new(TableSchema::new(Mapping::V2)).with_split(FileSplit::ByDay { retained_ms });
    let files = builder.append(
        &all,
        ValueFormat::Raw,
        &Schemas::default(),
        &InProcessRunner::default(),
    );
    [
        files.expect("nothing is transient"),
        builder.finish().expect("the files are finished").1,
    ]
    .concat()
}

fn rows(files: &[DataFile]) -> Vec<i64> {
    files.iter().map(|file| file.rows).collect()
}

#[test]
fn each_day_has_its_own_file() {
    let times = [Some(0), Some(DAY_MS), None, Some(-2), Some(DAY_MS - 1)];
    let offsets = |file| {
        read(file)
            .iter()
            .map(|row| row["kafka_offset"].clone())
            .collect::<Value>()
    };
    let files = split(times.map(|ms| (ms, 1)), None);
    assert_eq!(
        files.iter().map(offsets).collect::<Value>(),
        json!([[2], [3], [0, 4], [1]])
    );
}

#[test]
fn partitions_at_different_days_give_one_file_per_day() {
    let files = split((0..500).map(|turn| (Some(turn % 50 * DAY_MS), 40_000)), None);
    assert_eq!(rows(&files), [10; 50]);
    assert!(
        files
            .iter()
            .all(|file| file.columns[2].lower == file.columns[2].upper)
    );
    assert!(reader(&files[0]).num_row_groups() > 1);
}

#[test]
fn scattered_timestamps_share_a_file() {
    let scattered = (0..3000).map(|turn| (Some(turn * 7 % 3000 * DAY_MS), 1));
    let files = split(scattered.chain([(Some(5000 * DAY_MS), 40_000)]), None);
    assert_eq!(rows(&files), [1, 3000]);
    let offsets: BTreeSet<_> = read(&files[1])
        .iter()
        .map(|row| row["kafka_offset"].as_i64())
        .collect();
    assert_eq!(offsets.len(), 3000);
}

#[test]
fn a_shared_file_has_a_quarter_of_the_retention() {
    let files = split((0..100).map(|day| (Some(day * DAY_MS), 1)), Some(0..40 * DAY_MS));
    assert_eq!(rows(&files), [10, 10, 10, 10, 60]);
}
