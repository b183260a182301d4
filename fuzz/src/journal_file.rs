//! A write-ahead journal file with arbitrary contents, next to a log that it may name.
//!
//! The input is split into pieces at `SEPARATOR`. Each piece begins a block of the file. If it begins with the magic
//! bytes, it gets the file's id and a valid checksum, so that the fuzzer reaches the parser of the entries.

use std::fs;

use protocol::{BrokerId, Offset, PartitionIndex, TopicId, TopicName, TopicPartition, batch::BatchBuilder};
use storage::{
    LogConfig, LogManager, LogManagerConfig, ReadRequest, StorageError,
    dump::{DumpOptions, dump_segment},
};

use super::segment_file::placed;

const SEPARATOR: u8 = 0xfe;
const BLOCK: usize = 4096;
const MAGIC: &[u8] = b"OJ01";
const HEADER_LEN: usize = 36;
const FILE_ID: u64 = 7;
const TOKEN: u64 = 9;

/// Prints and replays the journal that `data` describes. Neither panics, the journal is gone or marked as kept,
/// and the log is readable or reported as corrupt.
///
/// # Panics
/// If that does not hold, or if temporary files cannot be written.
pub fn run(data: &[u8]) {
    let dir = tempfile::tempdir().expect("temporary files can be made");
    let open = || {
        let config = LogManagerConfig::new(vec![dir.path().to_owned()], BrokerId(1));
        LogManager::open(config, "boot")
            .expect("no journal prevents the startup")
            .0
    };
    let partition = TopicPartition::new(TopicId(uuid::Uuid::from_u128(77)), PartitionIndex(0));
    let topic = TopicName::new("t").expect("a valid name");
    let log = open().create(partition, &topic, None, LogConfig::default());
    let token = log
        .expect("is created")
        .dir()
        .join(format!("{TOKEN:016x}.journal-token"));
    let journal = dir.path().join(format!("{FILE_ID:016x}.journal"));
    fs::write(token, b"").expect("temporary files can be written");
    fs::write(&journal, blocks(data)).expect("temporary files can be written");

    let options = DumpOptions {
        print_data: true,
        ..DumpOptions::default()
    };
    dump_segment(&journal, &options, &mut std::io::sink()).expect("any journal file can be printed");
    let manager = open();
    let is_kept = fs::read_dir(dir.path())
        .expect("the directory exists")
        .flatten()
        .any(|file| file.file_name().to_string_lossy().ends_with(".journal-kept"));
    assert_eq!(journal.exists(), is_kept, "only a replayed journal is removed");
    if let Some(log) = manager.get(partition) {
        let read = log.read(ReadRequest {
            from: log.log_start_offset(),
            upper: log.log_end_offset(),
            max_bytes: 1 << 20,
            min_one_batch: true,
        });
        assert!(
            matches!(read, Ok(_) | Err(StorageError::Damaged { .. })),
            "{read:?}"
        );
    }
}

fn blocks(data: &[u8]) -> Vec<u8> {
    // The first block is for checkpoint markers.
    let mut file = vec![0; BLOCK];
    for piece in data.split(|&byte| byte == SEPARATOR).take(64) {
        let mut group = piece.to_vec();
        if group.len() >= HEADER_LEN && group.starts_with(MAGIC) {
            group[8..16].copy_from_slice(&FILE_ID.to_be_bytes());
            let stated = u32::from_be_bytes(group[32..HEADER_LEN].try_into().expect("four bytes"));
            let end = group.len().min(HEADER_LEN + stated as usize);
            let crc = crc32c(&group[8..end]);
            group[4..8].copy_from_slice(&crc.to_be_bytes());
        }
        file.extend(group);
        file.resize(file.len().next_multiple_of(BLOCK), 0);
    }
    file
}

fn crc32c(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc >> 1) ^ if crc & 1 == 1 { 0x82f6_3b78 } else { 0 };
    !bytes
        .iter()
        .fold(!0, |crc, &byte| (0..8).fold(crc ^ u32::from(byte), shift))
}

fn entry(token: u64, segment: i64, position: usize, end: Offset, batches: &[u8]) -> Vec<u8> {
    let (position, len) = (
        (position as u32).to_be_bytes(),
        (batches.len() as u32).to_be_bytes(),
    );
    [
        &token.to_be_bytes()[..],
        &segment.to_be_bytes(),
        &position,
        &end.0.to_be_bytes(),
        &len,
        batches,
    ]
    .concat()
}

/// An entry whose LZ4 block has only literals, and which claims to hold `len` bytes.
fn compressed_entry(len: usize, batches: &[u8]) -> Vec<u8> {
    let more_literals = u8::try_from(batches.len() - 15).expect("a small batch");
    let stored = [&(len as u32).to_be_bytes()[..], &[0xf0, more_literals], batches].concat();
    let mut entry = entry(TOKEN, 0, 0, Offset(2), &stored);
    entry[28] |= 0x80;
    entry
}

fn group(sequence: u64, replay_from: u64, entries: &[u8]) -> Vec<u8> {
    let len = (entries.len() as u32).to_be_bytes();
    let sequences = [sequence.to_be_bytes(), replay_from.to_be_bytes()].concat();
    [MAGIC, &[0; 12], &sequences, &len, entries, &[SEPARATOR]].concat()
}

/// The fuzzer's initial inputs, by name.
pub fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let [one, two] = [0, 2].map(|offset| placed(offset, 0, BatchBuilder::default()));
    let first = entry(TOKEN, 0, 0, Offset(2), &one);
    let second = entry(TOKEN, 0, one.len(), Offset(4), &two);
    let alone = |entry: Vec<u8>| group(1, 1, &entry);
    let pair = |(a, b), replay_from| [group(a, 1, &first), group(b, replay_from, &second)].concat();
    vec![
        ("empty", Vec::new()),
        (
            "garbage",
            b"not a journal, but long enough for the header of a group".to_vec(),
        ),
        ("marker", group(0, 5, &[])),
        ("one-entry", alone(first.clone())),
        ("two-entries", alone([&first[..], &second].concat())),
        ("compressed", alone(compressed_entry(one.len(), &one))),
        (
            "compressed-wrong-length",
            alone(compressed_entry(one.len() + 1, &one)),
        ),
        ("two-groups", pair((1, 2), 1)),
        ("groups-reversed", pair((2, 1), 1)),
        ("group-repeated", pair((1, 1), 1)),
        ("group-missing", pair((1, 3), 1)),
        ("group-checkpointed", pair((1, 2), 2)),
        ("last-sequence", pair((1, u64::MAX), u64::MAX)),
        ("torn-header", alone(first.clone())[..20].to_vec()),
        ("torn-group", alone(first.clone())[..80].to_vec()),
        ("torn-entry-header", alone(first[..20].to_vec())),
        ("torn-entry", alone(first[..50].to_vec())),
        ("torn-batch", alone(entry(TOKEN, 0, 0, Offset(2), &one[..40]))),
        ("other-token", alone(entry(1, 0, 0, Offset(2), &one))),
        ("other-segment", alone(entry(TOKEN, 5, 0, Offset(7), &one))),
        ("negative-segment", alone(entry(TOKEN, -1, 0, Offset(2), &one))),
        ("hole", alone(second.clone())),
        (
            "far-position",
            alone(entry(TOKEN, 0, u32::MAX as usize, Offset(2), &one)),
        ),
        ("far-end", alone(entry(TOKEN, 0, 0, Offset(i64::MAX), &one))),
    ]
}
