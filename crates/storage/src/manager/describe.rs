//! Describes the log directories and their logs, for DescribeLogDirs and for metrics.

use std::path::{self, Path, PathBuf};

use protocol::{LeaderEpoch, Offset, TopicName, TopicPartition};

use super::{DataDirectory, LogManager};
use crate::{error::StorageError, metric_names, space::FullDisk};

/// One configured log directory.
#[derive(Debug)]
pub struct LogDirectory {
    /// The directory id, unless it could not be opened.
    pub id: Option<protocol::DirectoryId>,
    /// The absolute path.
    pub path: PathBuf,
    /// The directory's file system space, or the reason why it is offline.
    pub space: Result<DirectorySpace, String>,
    /// The disk's free and reserved space, if it is too full to accept produce requests.
    pub full: Option<FullDisk>,
    /// Whether `ottla.journal.dir` is set, but cannot be used.
    pub is_journal_volume_unused: bool,
    /// The logs in the directory. Empty if it is offline.
    pub logs: Vec<ReplicaLogDescription>,
}

/// The total and free space of a log directory's file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectorySpace {
    /// Bytes that the file system has.
    pub total_bytes: u64,
    /// Bytes that this process may still write.
    pub usable_bytes: u64,
}

/// One log in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLogDescription {
    /// The partition.
    pub partition: TopicPartition,
    /// The topic's name.
    pub topic: TopicName,
    /// Bytes of batches.
    pub size_bytes: u64,
    /// The first offset that is kept.
    pub log_start: Offset,
    /// The offset after its last record.
    pub log_end: Offset,
    /// The leader epoch of its last record; `None`: it has none.
    pub last_epoch: Option<LeaderEpoch>,
    /// How far the log end offset lags the high watermark, or for a future log the current log. Replication sets it.
    pub offset_lag: i64,
    /// Whether this is a future log, which replaces the partition's log in another directory once it has caught up.
    pub is_future: bool,
}

impl LogManager {
    /// Every configured log directory, in the order of `log.dirs`, with the logs in it.
    pub fn describe_directories(&self) -> Vec<LogDirectory> {
        let described = self.config.log_dirs.iter().map(|path| {
            let opened = self.directories.iter().position(|home| home.path() == path);
            let space = match opened {
                Some(directory) => space_of(&self.directories[directory]),
                None => Err(self.why_unusable(path)),
            };
            let logs = match (opened, &space) {
                (Some(directory), Ok(_)) => self.sizes_in(directory),
                _ => Vec::new(),
            };
            LogDirectory {
                id: opened.map(|directory| self.directories[directory].id()),
                path: absolute(path),
                space,
                full: opened.and_then(|directory| self.directories[directory].health().full()),
                is_journal_volume_unused: opened
                    .is_some_and(|directory| self.is_journal_volume_unused(&self.directories[directory])),
                logs,
            }
        });
        described.collect()
    }

    /// How large each open log is.
    pub fn log_sizes(&self) -> Vec<(TopicPartition, u64)> {
        let replicas = self.replicas.read();
        let logs = replicas.open_logs();
        logs.map(|(partition, hosted)| (partition, hosted.log.size_bytes()))
            .collect()
    }

    fn is_journal_volume_unused(&self, home: &DataDirectory) -> bool {
        self.config.journal_dir.is_some() && home.journal().cannot_use_volume()
    }

    fn why_unusable(&self, path: &Path) -> String {
        let known = self.unusable.iter().find(|(unusable, _)| unusable == path);
        known.map_or_else(String::new, |(_, reason)| reason.clone())
    }

    fn sizes_in(&self, directory: usize) -> Vec<ReplicaLogDescription> {
        let replicas = self.replicas.read();
        let current = replicas
            .open_logs()
            .map(|(partition, hosted)| (partition, hosted, false));
        let futures = replicas
            .futures
            .iter()
            .map(|(&partition, hosted)| (partition, hosted, true));
        let here = current
            .chain(futures)
            .filter(|(_, hosted, _)| hosted.directory == directory);
        let sizes = here.map(|(partition, hosted, is_future)| ReplicaLogDescription {
            partition,
            topic: hosted.name.0.clone(),
            size_bytes: hosted.log.size_bytes(),
            log_start: hosted.log.log_start_offset(),
            log_end: hosted.log.log_end_offset(),
            last_epoch: hosted.log.last_epoch(),
            offset_lag: 0,
            is_future,
        });
        sizes.collect()
    }

    /// Updates the metrics on offline directories and free space.
    pub(super) fn report_directories(&self) {
        metrics::gauge!(metric_names::OFFLINE_LOG_DIRECTORIES).set(self.unusable_directories() as f64);
        for home in &self.directories {
            let label = absolute(home.path()).display().to_string();
            let offline = f64::from(u8::from(home.is_offline()));
            metrics::gauge!(metric_names::LOG_DIRECTORY_OFFLINE, "directory" => label.clone()).set(offline);
            let (size, used) = home.journal().size_and_used_bytes();
            metrics::gauge!(metric_names::JOURNAL_SIZE_BYTES, "directory" => label.clone()).set(size as f64);
            metrics::gauge!(metric_names::JOURNAL_USED_BYTES, "directory" => label.clone()).set(used as f64);
            let policy = home.journal().policy();
            metrics::gauge!(metric_names::JOURNAL_COMPRESSING, "directory" => label.clone())
                .set(u8::from(policy.compresses));
            metrics::gauge!(metric_names::JOURNAL_DIRECT_SYNCS_PER_MIB, "directory" => label.clone())
                .set(policy.syncs_per_mib);
            metrics::gauge!(metric_names::WRITE_BUFFER_BYTES, "directory" => label.clone())
                .set(home.journal().write_buffers().used_bytes() as f64);
            let is_unused = self.is_journal_volume_unused(home);
            metrics::gauge!(metric_names::JOURNAL_VOLUME_UNUSED, "directory" => label.clone())
                .set(f64::from(u8::from(is_unused)));
            let writes = home.health().write_limiter.status();
            metrics::gauge!(metric_names::LOG_DIRECTORY_UNSYNCED_BYTES, "directory" => label.clone())
                .set(writes.unsynced as f64);
            metrics::gauge!(metric_names::LOG_DIRECTORY_UNSYNCED_LIMIT_BYTES, "directory" => label.clone())
                .set(writes.limit as f64);
            metrics::counter!(metric_names::LOG_DIRECTORY_WRITE_WAIT_SECONDS_TOTAL, "directory" => label.clone())
                .absolute(writes.waited.as_secs());
            metrics::counter!(metric_names::LOG_DIRECTORY_READ_WAIT_SECONDS_TOTAL, "directory" => label.clone())
                .absolute(writes.readers_waited.as_secs());
            let volume = home.health().write_limiter.logs_volume();
            metrics::counter!(metric_names::LOG_DIRECTORY_READ_BYTES_TOTAL, "directory" => label.clone())
                .absolute(volume.totals().read);
            let latency = volume.model.lock().latency();
            metrics::gauge!(metric_names::LOG_DIRECTORY_LATENCY_SECONDS, "directory" => label.clone())
                .set(latency);
            let Ok(space) = space_of(home) else {
                continue;
            };
            metrics::gauge!(metric_names::LOG_DIRECTORY_TOTAL_BYTES, "directory" => label.clone())
                .set(space.total_bytes as f64);
            metrics::gauge!(metric_names::LOG_DIRECTORY_USABLE_BYTES, "directory" => label.clone())
                .set(space.usable_bytes as f64);
            let full = f64::from(u8::from(home.health().full().is_some()));
            metrics::gauge!(metric_names::LOG_DIRECTORY_FULL, "directory" => label).set(full);
        }
        for (path, _) in &self.unusable {
            let label = absolute(path).display().to_string();
            metrics::gauge!(metric_names::LOG_DIRECTORY_OFFLINE, "directory" => label).set(1.0);
        }
    }

    /// Updates the metrics on each directory's log size. This visits every segment.
    pub(super) fn report_sizes(&self) {
        let mut sizes = vec![0; self.directories.len()];
        let replicas = self.replicas.read();
        for hosted in replicas
            .open_logs()
            .map(|(_, hosted)| hosted)
            .chain(replicas.futures.values())
        {
            sizes[hosted.directory] += hosted.log.size_bytes();
        }
        drop(replicas);
        for (home, size) in self
            .directories
            .iter()
            .zip(sizes)
            .filter(|(home, _)| !home.is_offline())
        {
            let label = absolute(home.path()).display().to_string();
            metrics::gauge!(metric_names::LOG_DIRECTORY_SIZE_BYTES, "directory" => label).set(size as f64);
        }
    }
}

/// The absolute path without redundant slashes, as administrators specify it.
pub(super) fn absolute(path: &Path) -> PathBuf {
    let path = path::absolute(path).unwrap_or_else(|_| path.to_owned());
    path.components().collect()
}

pub(super) fn space_of(home: &DataDirectory) -> Result<DirectorySpace, String> {
    if let Some(reason) = home.health().failure() {
        return Err(reason.to_owned());
    }
    let found = rustix::fs::statvfs(home.path())
        .map_err(|errno| StorageError::io("stat", home.path())(errno.into()).to_string())?;
    Ok(DirectorySpace {
        total_bytes: found.f_blocks.saturating_mul(found.f_frsize),
        usable_bytes: found.f_bavail.saturating_mul(found.f_frsize),
    })
}
