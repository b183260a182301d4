//! Tests with a metadata log that commit b4c8e7f damaged. Raft rejected "create t", but "delete t" was built on it and
//! committed, and no controller of that version could apply it at any start.
//!
//! `damaged_log/` is the directory of such a controller: node 101 of the voters 101 to 103. Offsets 0 to 8 are the
//! membership, a blank entry, the leadership claim, the cluster id, broker 1, its unfencing, topic `e0-27712`, the
//! deletion of the topic that was never created, and the next claim.

use std::path::Path;
use std::sync::Mutex;

use protocol::features::METADATA_FLOOR;
use protocol::{BrokerId, Offset};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::support::{FakeBroker, Quorum};

/// The errors that this process has logged, with their fields.
static ERRORS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Fills [`ERRORS`].
struct Listener;

impl Subscriber for Listener {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::ERROR && metadata.is_event()
    }

    fn event(&self, event: &Event<'_>) {
        let mut output = Vec::new();
        event.record(
            &mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
                output.push(format!("{field}: {value:?}"));
            },
        );
        ERRORS.lock().unwrap().push(output.join(", "));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// Replaces the controller's log with the damaged one.
fn damage(log_dir: &Path) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/damaged_log");
    let directory = log_dir.join("__cluster_metadata-0");
    std::fs::remove_dir_all(&directory).unwrap();
    std::fs::create_dir(&directory).unwrap();
    for file in std::fs::read_dir(fixture).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), directory.join(file.file_name())).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_contradictory_record_is_skipped_and_the_log_still_opens() {
    tracing::subscriber::set_global_default(Listener).unwrap();
    let mut quorum = Quorum::start(3).await;
    quorum.active().await;
    for i in 0..3 {
        quorum.stop_seat(i).await;
        damage(quorum.seats[i].dir.path());
    }
    for i in 0..3 {
        quorum.start_seat(i).await;
    }
    let active = quorum.active().await;
    let image = quorum
        .image(active, |image| image.metadata_version() == METADATA_FLOOR)
        .await;
    assert!(image.topics.len() == 1 && image.topic("e0-27712").is_some());
    assert!(image.brokers.contains_key(&BrokerId(1)));

    // Each controller logs the record that it skips.
    for i in 0..3 {
        quorum.image(i, |image| image.offset >= Some(Offset(7))).await;
    }
    let mut told = std::mem::take(&mut *ERRORS.lock().unwrap());
    told.retain(|error| error.contains("conflict"));
    assert_eq!(told.len(), 3, "{told:?}");
    for error in told {
        assert!(
            error.contains("offset: 7") && error.contains("does not exist"),
            "{error}"
        );
    }

    // The quorum keeps working afterwards.
    let mut broker = FakeBroker::new(2).await;
    quorum.join(&mut broker).await;
    for i in 0..3 {
        let shown = quorum.image(i, |image| image.brokers.contains_key(&BrokerId(2)));
        assert_eq!(shown.await.topics.len(), 1);
    }
    quorum.stop().await;
}
