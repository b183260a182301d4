//! Records each log's segments at a clean shutdown, to detect segments that were removed externally.
//!
//! A cleanly closed log is opened without a scan, and a gap below the recovery point could come from interrupted
//! retention, so nothing else would detect a manual deletion. The clean-shutdown marker contains this file's checksum.
//! If an earlier version has run since, its marker does not, and the file is ignored.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use protocol::{Offset, PartitionIndex, TopicName};

use crate::format::checkpoint::{PartitionName, decode_lines, encode_lines};
use crate::fs::durable_file::{read_if_present, remove_durably, write_atomically};
use crate::log::Log;

/// The file in each log directory that lists the base offset and size of every segment, one line per partition.
const FILE: &str = "closed-segments";
/// The marker file in a partition directory that records missing segments. An operator removes it to continue without
/// them.
const MISSING: &str = "segments-missing";

/// Base offset and bytes of each segment of a log, in order.
pub(super) type SegmentSizes = Vec<(Offset, u64)>;

/// The base offset and size of every segment at the last clean shutdown, by partition.
pub(super) type SegmentListAtShutdown = BTreeMap<PartitionName, SegmentSizes>;

/// Writes the `closed-segments` file, which lists the segments of a log directory whose logs are all closed, so that
/// the next startup can detect missing ones. Returns the file's checksum, which is stored in the clean-shutdown marker.
pub(super) fn store<'a>(
    dir: &Path,
    logs: impl Iterator<Item = (&'a PartitionName, &'a Arc<Log>)>,
) -> io::Result<u32> {
    let lines = logs.map(|((topic, partition), log)| {
        let segments = log.segment_sizes().into_iter();
        segments.fold(format!("{topic} {partition}"), |line, (base, size)| {
            format!("{line} {base} {size}")
        })
    });
    let text = encode_lines(lines.collect::<Vec<_>>().into_iter());
    write_atomically(&dir.join(FILE), text.as_bytes())?;
    Ok(crc32c::crc32c(text.as_bytes()))
}

/// Reads the list of segments if its checksum matches the one in the clean-shutdown marker, and otherwise returns an
/// empty map. The list is valid for one startup only.
pub(super) fn take(dir: &Path, checksum: Option<u32>) -> SegmentListAtShutdown {
    let path = dir.join(FILE);
    let bytes = read_if_present(&path).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read the segment list from the last shutdown, so \
            segment files that were removed while the broker was down cannot be detected");
        None
    });
    let _ = remove_durably(&path);
    let bytes = bytes.filter(|bytes| Some(crc32c::crc32c(bytes)) == checksum);
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    let entries = text.and_then(|text| decode_lines(&path, &text, parse).ok());
    entries.into_iter().flatten().collect()
}

fn parse(line: &str) -> Option<(PartitionName, SegmentSizes)> {
    let mut fields = line.split(' ');
    let topic = TopicName::new(fields.next()?).ok()?;
    let partition = PartitionIndex(fields.next()?.parse().ok()?);
    let mut segments = SegmentSizes::new();
    while let Some(base) = fields.next() {
        segments.push((Offset(base.parse().ok()?), fields.next()?.parse().ok()?));
    }
    Some(((topic, partition), segments))
}

/// The offset ranges that were in the `closed` segments but are not in those `found`. Segments that are missing at the
/// end of the log are excluded, because recovery detects that loss.
pub(super) fn missing(closed: &[(Offset, u64)], found: &[(Offset, u64)]) -> Vec<(Offset, Offset)> {
    let last = found.last().map(|&(base, _)| base);
    let ends = closed.iter().skip(1).map(|&(base, _)| base);
    let gone = closed.iter().zip(ends).filter(|((base, size), end)| {
        let is_there = found
            .iter()
            .any(|(other, other_size)| other == base && other_size >= size);
        !is_there && last.is_some_and(|last| last >= *end)
    });
    let mut missing: Vec<(Offset, Offset)> = Vec::new();
    for (&(base, _), end) in gone {
        match missing.last_mut() {
            Some((_, until)) if *until == base => *until = end,
            _ => missing.push((base, end)),
        }
    }
    missing
}

/// Records the missing ranges in the partition's directory for later startups.
pub(super) fn note_missing(dir: &Path, missing: &[(Offset, Offset)]) -> io::Result<()> {
    let ranges: Vec<String> = missing
        .iter()
        .map(|(from, to)| format!("{from} to {to}"))
        .collect();
    write_atomically(&dir.join(MISSING), (ranges.join(", ") + "\n").as_bytes())
}

/// The reason not to open this partition, if its directory records missing segments.
pub(super) fn rejection(dir: &Path, (topic, partition): &PartitionName) -> Option<String> {
    let path = dir.join(MISSING);
    let text = read_if_present(&path).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot read the partition's marker file that lists missing \
         segments");
        None
    })?;
    let offsets = String::from_utf8_lossy(&text).trim().to_owned();
    Some(format!(
        "segments with the offsets {offsets} of {topic}-{partition} were removed, and not by this broker: the replica is \
         offline until it is rebuilt from its leader; to go on without them, remove {} and restart the broker",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(all: &[(i64, u64)]) -> SegmentSizes {
        all.iter().map(|&(base, size)| (Offset(base), size)).collect()
    }

    #[test]
    fn missing_segments_are_reported_as_offset_ranges() {
        let closed = segments(&[(0, 9), (10, 9), (20, 9), (30, 9)]);
        let missing = |found: &[(i64, u64)]| -> Vec<(i64, i64)> {
            let missing = missing(&closed, &segments(found)).into_iter();
            missing.map(|(from, to)| (from.0, to.0)).collect()
        };
        assert_eq!(missing(&[(0, 9), (10, 9), (20, 9), (30, 9)]), []);
        assert_eq!(missing(&[(20, 9), (30, 9)]), [(0, 20)]);
        assert_eq!(missing(&[(0, 9), (10, 5), (20, 9), (30, 9)]), [(10, 20)]);
        assert_eq!(missing(&[(10, 9), (30, 9)]), [(0, 10), (20, 30)]);
        assert_eq!(missing(&[(0, 9)]), [], "its end is gone");
        assert_eq!(missing(&[]), []);
    }

    #[test]
    fn the_segment_list_is_used_once_and_only_if_the_marker_matches() {
        let dir = tempfile::tempdir().expect("temp dir");
        let text = "0\n1\norders 3 0 17 10 5\n";
        let checksum = crc32c::crc32c(text.as_bytes());
        let take = |checksum| {
            std::fs::write(dir.path().join(FILE), text).expect("write");
            take(dir.path(), checksum)
        };
        assert!(take(None).is_empty() && take(Some(checksum + 1)).is_empty());
        let name = (TopicName::new("orders").expect("valid"), PartitionIndex(3));
        assert_eq!(take(Some(checksum))[&name], segments(&[(0, 17), (10, 5)]));
        assert!(super::take(dir.path(), Some(checksum)).is_empty());
    }
}
