//! Reads and compares the brokers' log files. Replicas must hold the same bytes below the high watermark. Replicas of a
//! compacted topic are cleaned independently, so the checker compares only each key's last value.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, bail};
use chaos_checker::{KeyRecord, Partition};
use protocol::batch::{BatchHeader, HEADER_LEN, verify_crc};
use protocol::checksum::crc32c;
use protocol::records::{DecompressionLimits, RecordIterator, RequiredOffsetDeltaOrder, open};
use storage::format::{FileKind, SWAP_SUFFIX};

use crate::reader::key_record;

/// The timeout for cleaners to stop changing a log's files after writes have stopped.
const CLEAN: Duration = Duration::from_secs(180);
const LOOK: Duration = Duration::from_millis(50);

/// A fingerprint of a batch, small enough to keep for all batches.
#[derive(Clone, Debug, PartialEq, Eq)]
struct BatchPrint {
    base: i64,
    last: i64,
    leader_epoch: i32,
    size: usize,
    /// The checksum of the whole batch, including the bytes that its own CRC does not cover.
    checksum: u32,
}

/// The directory of a replica on one of a broker's disks.
pub(crate) fn directory_of(disks: &[PathBuf], replica: &str) -> anyhow::Result<PathBuf> {
    let mut found = disks
        .iter()
        .map(|disk| disk.join(replica))
        .filter(|path| path.exists());
    let first = found
        .next()
        .with_context(|| format!("{replica} is on none of {disks:?}"))?;
    if let Some(second) = found.next() {
        bail!("{replica} is in {} and in {}", first.display(), second.display());
    }
    Ok(first)
}

/// Compares each partition's `.log` files across all brokers. Returns the differences and the number of batches
/// compared.
pub(crate) fn compare(
    brokers: &[&[PathBuf]],
    topic: &str,
    ends: &BTreeMap<Partition, i64>,
) -> anyhow::Result<(Vec<String>, usize)> {
    let mut differences = Vec::new();
    let mut compared = 0;
    for (partition, &end) in ends {
        let directories = brokers
            .iter()
            .map(|disks| directory_of(disks, &format!("{topic}-{partition}")))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let replicas = directories
            .iter()
            .map(|directory| batches_below(directory, end))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let Some((first, others)) = replicas.split_first() else {
            continue;
        };
        compared += first.len();
        for (other, directory) in others.iter().zip(&directories[1..]) {
            if let Some(difference) = first_difference(first, other) {
                differences.push(format!(
                    "partition {partition} below {end}: {} and {} differ: {difference}",
                    directories[0].display(),
                    directory.display()
                ));
            }
        }
    }
    Ok((differences, compared))
}

fn first_difference(one: &[BatchPrint], other: &[BatchPrint]) -> Option<String> {
    let length = one.len().max(other.len());
    (0..length)
        .find(|&index| one.get(index) != other.get(index))
        .map(|index| {
            format!(
                "batch {index} is {:?} here, {:?} there",
                one.get(index),
                other.get(index)
            )
        })
}

/// The batches of a partition's directory that begin below `end`, in order.
fn batches_below(directory: &Path, end: i64) -> anyhow::Result<Vec<BatchPrint>> {
    let mut batches = Vec::new();
    each_batch_below(directory, end, |header, batch| {
        batches.push(BatchPrint {
            base: header.base_offset.get(),
            last: header.last_offset().get(),
            leader_epoch: header.leader_epoch.get(),
            size: header.size,
            checksum: crc32c(batch),
        });
        Ok(())
    })?;
    Ok(batches)
}

/// The records below `end` in a compacted partition's directory. A cleaner may swap files meanwhile, so the read is
/// retried until the directory listing is the same before and after it.
pub(crate) fn keys_below(directory: &Path, end: i64) -> anyhow::Result<Vec<KeyRecord>> {
    let deadline = Instant::now() + CLEAN;
    loop {
        let before = Listing::of(directory)?;
        let records = read_keys_below(directory, end);
        if before.is_whole() && Listing::of(directory)? == before {
            return records;
        }
        if Instant::now() > deadline {
            bail!(
                "{} still changes after {} s without writes",
                directory.display(),
                CLEAN.as_secs()
            );
        }
        std::thread::sleep(LOOK);
    }
}

/// The files of a directory: name, inode, size.
#[derive(Debug, PartialEq, Eq)]
struct Listing(BTreeSet<(String, u64, u64)>);

impl Listing {
    fn of(directory: &Path) -> anyhow::Result<Self> {
        let mut files = BTreeSet::new();
        for entry in
            fs::read_dir(directory).with_context(|| format!("cannot read {}", directory.display()))?
        {
            let entry = entry?;
            // Skips a file that was deleted meanwhile.
            if let Ok(metadata) = entry.metadata() {
                let name = entry.file_name().to_string_lossy().into_owned();
                files.insert((name, metadata.ino(), metadata.len()));
            }
        }
        Ok(Self(files))
    }

    /// Whether no segment swap is in progress.
    fn is_whole(&self) -> bool {
        !self.0.iter().any(|(name, _, _)| name.ends_with(SWAP_SUFFIX))
    }
}

fn read_keys_below(directory: &Path, end: i64) -> anyhow::Result<Vec<KeyRecord>> {
    let mut records = Vec::new();
    each_batch_below(directory, end, |header, batch| {
        let opened = open(
            header.compression()?,
            &batch[HEADER_LEN..],
            DecompressionLimits::STORED,
        )?;
        let mut walk = RecordIterator::keeping(opened, header, RequiredOffsetDeltaOrder::Ascending);
        while let Some(view) = walk.next_record()? {
            let record = walk.record();
            records.push(key_record(
                header.base_offset.get() + i64::from(view.offset_delta),
                view.key.map(|key| key.of(record)),
                view.value.map(|value| value.of(record)),
                view.headers(record).into_iter(),
            ));
        }
        Ok(())
    })?;
    Ok(records)
}

/// Calls `to` with the header and bytes of each batch that begins below `end`, in order.
fn each_batch_below(
    directory: &Path,
    end: i64,
    mut to: impl FnMut(&BatchHeader, &[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for path in segments(directory)? {
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let position = bytes.len() - rest.len();
            let at = || format!("{} at position {position}", path.display());
            let header = BatchHeader::parse(rest).with_context(at)?;
            if header.base_offset.get() >= end {
                return Ok(());
            }
            let (batch, behind) = rest.split_at(header.size);
            verify_crc(batch).with_context(at)?;
            to(&header, batch).with_context(at)?;
            rest = behind;
        }
    }
    Ok(())
}

/// The segment files, in offset order.
fn segments(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(directory).with_context(|| format!("cannot read {}", directory.display()))? {
        let entry = entry?;
        let name = entry.file_name();
        if let Some((base, FileKind::Log)) = name.to_str().and_then(FileKind::parse) {
            segments.push((base, entry.path()));
        }
    }
    segments.sort();
    Ok(segments.into_iter().map(|(_, path)| path).collect())
}
