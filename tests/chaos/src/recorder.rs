//! Records the history. Each event is written to a file as it happens, and kept in memory for the checker.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufWriter, Write},
    path::{Path, PathBuf},
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU32, Ordering},
    },
    time::Instant,
};

use anyhow::Context;
use chaos_checker::{Entry, Event, Outcome, Partition, Process};

use crate::transactions::FIRST_PARTITION;

/// The process id of the harness's own notes.
const HARNESS: Process = 0;

/// The topics of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    /// The topic of unique values, in which every record must survive.
    Values,
    /// The compacted topic.
    Keys,
    /// The transactional topic.
    Transactions,
}

/// Collects the events of all clients.
#[derive(Debug)]
pub(crate) struct Recorder {
    began: Instant,
    path: PathBuf,
    next_process: AtomicU32,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    entries: Vec<Entry>,
    file: BufWriter<File>,
    failed: Option<std::io::Error>,
    last_acknowledgement: BTreeMap<(Topic, Partition), Instant>,
    acknowledged: u64,
}

impl Recorder {
    pub(crate) fn new(path: &Path) -> anyhow::Result<Self> {
        let file = File::create(path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(Self {
            began: Instant::now(),
            path: path.to_owned(),
            next_process: AtomicU32::new(HARNESS + 1),
            inner: Mutex::new(Inner {
                entries: Vec::new(),
                file: BufWriter::new(file),
                failed: None,
                last_acknowledgement: BTreeMap::new(),
                acknowledged: 0,
            }),
        })
    }

    /// Allocates a process id for a new client.
    pub(crate) fn new_process(&self) -> Process {
        self.next_process.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn record(&self, process: Process, event: Event) {
        let mut inner = self.lock();
        if let Some(partition) = acknowledged_in(&event) {
            inner.last_acknowledgement.insert(partition, Instant::now());
            inner.acknowledged += 1;
        }
        let entry = Entry {
            at_ms: self.began.elapsed().as_millis() as u64,
            process,
            event,
        };
        let line = entry.to_line();
        if let Err(error) = writeln!(inner.file, "{line}") {
            inner.failed.get_or_insert(error);
        }
        inner.entries.push(entry);
    }

    /// Prints a note and adds it to the history.
    pub(crate) fn log_message(&self, text: &str) {
        println!("[{:7.1} s] {text}", self.began.elapsed().as_secs_f64());
        self.note(HARNESS, text);
    }

    pub(crate) fn note(&self, process: Process, text: &str) {
        self.record(
            process,
            Event::Note {
                text: text.to_owned(),
            },
        );
    }

    /// Whether each of the topic's partitions has acknowledged a record after `since`.
    pub(crate) fn all_acknowledged_since(&self, topic: Topic, partitions: i32, since: Instant) -> bool {
        let inner = self.lock();
        (0..partitions).all(|partition| {
            inner
                .last_acknowledgement
                .get(&(topic, partition))
                .is_some_and(|&at| at > since)
        })
    }

    pub(crate) fn acknowledged(&self) -> u64 {
        self.lock().acknowledged
    }

    /// Flushes the history file and returns the whole history.
    pub(crate) fn finish(&self) -> anyhow::Result<Vec<Entry>> {
        let mut inner = self.lock();
        let flushed = inner.file.flush();
        inner
            .failed
            .take()
            .map_or(flushed, Err)
            .with_context(|| format!("cannot write {}", self.path.display()))?;
        Ok(std::mem::take(&mut inner.entries))
    }

    /// Ignores poisoning, because a client thread that panicked had recorded its last event completely.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The partition in which this event acknowledges a record, if it does.
const fn acknowledged_in(event: &Event) -> Option<(Topic, Partition)> {
    match *event {
        Event::Answered {
            partition: partition @ FIRST_PARTITION..,
            outcome: Outcome::Acknowledged { .. },
            ..
        } => Some((Topic::Transactions, partition - FIRST_PARTITION)),
        Event::Answered {
            partition,
            outcome: Outcome::Acknowledged { .. },
            ..
        } => Some((Topic::Values, partition)),
        Event::KeyAnswered {
            partition,
            outcome: Outcome::Acknowledged { .. },
            ..
        } => Some((Topic::Keys, partition)),
        _ => None,
    }
}
