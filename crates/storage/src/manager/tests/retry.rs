//! Tests that replicas that failed only for lack of disk space or file descriptors are retried automatically.

use std::{io, sync::Mutex};

use super::*;
use crate::fs::disk::faults;

/// Makes every operation in `dir` fail with this error.
fn lacking(
    errno: rustix::io::Errno,
    dir: &Path,
) -> impl FnMut(&'static str, &Path) -> io::Result<()> + 'static {
    let dir = dir.to_owned();
    move |_, path| {
        if path.starts_with(&dir) {
            Err(errno.into())
        } else {
            Ok(())
        }
    }
}

fn recovered(manager: &LogManager) -> Arc<Mutex<Vec<TopicPartition>>> {
    let recovered = Arc::new(Mutex::new(Vec::new()));
    let told = Arc::clone(&recovered);
    manager.on_replica_recovered(move |partition| told.lock().expect("no panic").push(partition));
    recovered
}

#[test]
fn a_transient_failure_is_retried_and_the_listener_is_notified() {
    for errno in [rustix::io::Errno::MFILE, rustix::io::Errno::NOSPC] {
        let dir = tempfile::tempdir().expect("temp dir");
        let (manager, _) = open(dir.path());
        let recovered = recovered(&manager);
        let partition = partition(0);
        let ask = || manager.create(partition, &topic("orders"), None, LogConfig::default());
        let refused = faults::with(lacking(errno, dir.path()), ask);
        assert!(refused.is_err_and(|error| error.is_exhaustion()));
        assert!(manager.next_retry().is_some());

        let mut now = Instant::now() + Duration::from_secs(2);
        for _ in 0..3 {
            faults::with(lacking(errno, dir.path()), || manager.retry_due(now));
            assert!(manager.get(partition).is_none());
            let next = manager.next_retry().expect("still wanted");
            assert!(next > now, "with pauses");
            now = next;
        }
        manager.retry_due(now);
        assert_eq!(*recovered.lock().expect("no panic"), [partition]);
        assert_eq!(manager.next_retry(), None);
        assert!(Arc::ptr_eq(
            &ask().expect("there"),
            &manager.get(partition).expect("there")
        ));
    }
}

#[test]
fn a_log_that_failed_at_startup_is_complete_when_it_opens() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(0);
    append(&create(&manager, partition, "orders"), "a value");
    manager.checkpoint();
    restart::exhaust(&manager, partition);
    let ask = || manager.create(partition, &topic("orders"), None, LogConfig::default());
    faults::with(lacking(rustix::io::Errno::MFILE, dir.path()), ask).expect_err("no descriptors");
    manager.retry_due(Instant::now() + Duration::from_secs(60));
    assert!(contains(&manager.get(partition).expect("there"), "a value"));
    assert!(manager.offline().is_empty());
}

#[test]
fn a_replica_deleted_meanwhile_is_not_retried() {
    let dir = tempfile::tempdir().expect("temp dir");
    let (manager, _) = open(dir.path());
    let partition = partition(0);
    let ask = || manager.create(partition, &topic("orders"), None, LogConfig::default());
    faults::with(lacking(rustix::io::Errno::NOSPC, dir.path()), ask).expect_err("full");
    manager.delete(partition).expect("delete");
    manager.retry_due(Instant::now() + Duration::from_secs(60));
    assert!(manager.get(partition).is_none() && !dir.path().join("orders-0").exists());
}
