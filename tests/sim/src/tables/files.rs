//! Reads a table's files as a query engine does. The driver's disk operations take no time, so it sees the store at one moment.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use anyhow::{Context, ensure};
use bytes::Bytes;
use parquet::{
    file::reader::{FileReader, SerializedFileReader},
    record::{Field, RowAccessor},
};
use protocol::checksum::crc32c;
use tables::format::{EntryStatus, TableMetadata, read_manifest, read_manifest_list};

use crate::clients::Row;

pub(super) const METADATA: &str = ".metadata.json";
pub(super) const MANIFEST_LIST: &str = ".list.avro";

/// What one metadata file leads to.
#[derive(Default)]
pub(super) struct Version {
    /// The number of its commit.
    pub(super) sequence: u64,
    /// The URLs that a scan of the current snapshot reads. The first is the metadata file.
    pub(super) files: Vec<String>,
    pub(super) snapshots: usize,
    /// The commits of the snapshots that have merged files.
    pub(super) merges: Vec<u64>,
    /// In ascending order.
    pub(super) rows: Vec<Row>,
}

/// The rows of each Parquet file by its checksum, because decoding takes most of the time.
#[derive(Default)]
pub(super) struct RowCache(BTreeMap<(String, u32), Vec<Row>>);

fn path(url: &str) -> &str {
    url.trim_start_matches("file://")
}

fn read(url: &str) -> anyhow::Result<Vec<u8>> {
    fs::read(path(url)).with_context(|| format!("cannot read {url}"))
}

fn parse<T>(url: &str, parse: fn(&[u8]) -> Option<T>) -> anyhow::Result<T> {
    parse(&read(url)?).with_context(|| format!("cannot parse {url}"))
}

pub(super) fn exists(url: &str) -> bool {
    fs::metadata(path(url)).is_ok()
}

/// The commit for which a file was written. Its name begins with that number.
pub(super) fn sequence(url: &str) -> u64 {
    let number = url.rsplit('/').next().and_then(|name| name.split('-').next());
    number.and_then(|number| number.parse().ok()).unwrap_or_default()
}

/// The names of a table's finished files.
pub(super) fn list(location: &str) -> BTreeSet<String> {
    let folders = ["data", "metadata"].map(|folder| fs::read_dir(format!("{}/{folder}", path(location))));
    let entries = folders.into_iter().flatten().flatten().flatten();
    entries
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| {
            [".parquet", ".avro", METADATA]
                .iter()
                .any(|end| name.ends_with(end))
        })
        .collect()
}

impl Version {
    pub(super) fn read(url: &str, cache: &mut RowCache) -> anyhow::Result<Self> {
        let metadata = parse(url, TableMetadata::parse)?;
        let current = metadata.snapshots.last().context("there is no snapshot")?;
        let (mut files, mut rows) = (vec![url.to_owned(), current.manifest_list.clone()], Vec::new());
        let mut manifests = parse(&current.manifest_list, read_manifest_list)?;
        manifests.sort_by_key(|manifest| !manifest.has_deletes);
        // By the data files' URLs, the sequence number of their delete file and its positions.
        let mut deletes = BTreeMap::<String, (i64, BTreeSet<i64>)>::new();
        for manifest in manifests {
            for entry in parse(&manifest.path, read_manifest)? {
                if entry.status == EntryStatus::Deleted {
                    continue;
                }
                let file = entry.file;
                if manifest.has_deletes {
                    for row in parquet::record::reader::RowIter::from_file_into(Box::new(
                        SerializedFileReader::new(Bytes::from(read(&file.path)?))?,
                    )) {
                        let row = row?;
                        let (sequence, positions) = deletes.entry(row.get_string(0)?.clone()).or_default();
                        *sequence = entry.sequence;
                        ensure!(positions.insert(row.get_long(1)?), "{url} deletes {row} twice");
                    }
                } else {
                    let found = cache.rows(&file.path)?;
                    ensure!(
                        found.len() as i64 == file.rows,
                        "{} has {} rows, but its manifest says {}",
                        file.path,
                        found.len(),
                        file.rows
                    );
                    let (sequence, positions) = deletes.remove(&file.path).unwrap_or_default();
                    // Like older readers, this ignores a delete file with its data file's sequence number.
                    let kept = (0..)
                        .zip(found)
                        .filter(|(position, _)| sequence <= entry.sequence || !positions.contains(position));
                    rows.extend(kept.map(|(_, row)| row.clone()));
                }
                files.push(file.path);
            }
            files.push(manifest.path);
        }
        ensure!(deletes.is_empty(), "{url} has deletes for files that it lacks");
        // Engines answer `count(*)` from the summary.
        let total = current.count("total-records") - current.count("total-position-deletes");
        ensure!(
            total == rows.len() as i64,
            "{url} has {} rows, but its summary says {total:?}",
            rows.len()
        );
        rows.sort();
        let merges = metadata
            .snapshots
            .iter()
            .filter(|snapshot| snapshot.operation() == "replace");
        Ok(Self {
            sequence: sequence(url),
            files,
            snapshots: metadata.snapshots.len(),
            merges: merges.map(|snapshot| sequence(&snapshot.manifest_list)).collect(),
            rows,
        })
    }
}

impl RowCache {
    fn rows(&mut self, url: &str) -> anyhow::Result<&[Row]> {
        let bytes = read(url)?;
        let key = (url.to_owned(), crc32c(&bytes));
        if !self.0.contains_key(&key) {
            let rows = decode(bytes.into()).with_context(|| format!("cannot parse {url}"))?;
            self.0.insert(key.clone(), rows);
        }
        Ok(&self.0[&key])
    }
}

fn decode(file: Bytes) -> anyhow::Result<Vec<Row>> {
    let (reader, mut rows) = (SerializedFileReader::new(file)?, Vec::new());
    for columns in reader.get_row_iter(None)? {
        let (mut partition, mut offset, mut key, mut value) = (None, None, None, None);
        for (name, field) in columns?.into_columns() {
            match (name.as_str(), field) {
                ("kafka_partition", Field::Int(number)) => partition = Some(number),
                ("kafka_offset", Field::Long(number)) => offset = Some(number),
                ("kafka_key", Field::Bytes(bytes)) => key = Some(Bytes::copy_from_slice(bytes.data())),
                ("kafka_value", Field::Bytes(bytes)) => value = Some(Bytes::copy_from_slice(bytes.data())),
                ("kafka_error", field) => ensure!(field == Field::Null, "a row has the error {field}"),
                _ => {}
            }
        }
        rows.push(Row {
            partition: partition.context("a row has no partition")?,
            offset: offset.context("a row has no offset")?,
            key,
            value,
        });
    }
    Ok(rows)
}
