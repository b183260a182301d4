//! A store that fails, is damaged or is not shared, and a leader that lacks records.

use protocol::ErrorCode;

use super::*;
use harness::kafka_requests::{fetch_once, leader};

/// Waits until a fetch fails with the retriable error. No other error is allowed, because it would reset consumers.
fn expect_storage_error(cluster: &Cluster, offset: i64) {
    wait_until("a cold read fails", || {
        let fetched = fetch_once(cluster, 0, offset);
        assert_eq!(fetched.records.unwrap_or_default(), Bytes::new());
        assert!([0, ErrorCode::KafkaStorageError.code()].contains(&fetched.error_code));
        fetched.error_code != 0
    });
}

#[test]
fn only_cold_reads_fail_during_an_outage_and_a_damaged_object_is_named() {
    let store = FolderStore::new();
    let cluster = store.cluster(&[1, 101]);
    create_topic(&cluster, 1, TIERED);
    for value in ["first", "second"] {
        produce_remote(&cluster, value);
    }

    store.toggle_outage();
    let hot = produce(&cluster, 0, &batch(&[b"hot"])).unwrap();
    expect_storage_error(&cluster, 1);
    wait_until("the failed upload is reported", || {
        status(&cluster)["problem"].is_string()
    });
    wait_until("the outage is reported", || {
        store_problems(&cluster).contains("Check that the store is running")
    });
    let (_, report) = attempt(&mut cluster.command("doctor --interval 1"));
    assert!(report.contains("cannot use the object store"), "{report}");
    assert_eq!(
        list_offset(&cluster, EARLIEST_LOCAL),
        hot,
        "local retention waits for the upload"
    );
    assert_eq!(list_offset(&cluster, EARLIEST), 0);
    assert_eq!(batches_from(&cluster, hot).len(), 1);
    store.toggle_outage();
    wait_until_only_remote(&cluster);
    assert_eq!(batches_from(&cluster, 1).len(), 2);

    let damaged = store.objects("segment").remove(0);
    let intact = fs::read(&damaged).unwrap();
    let mut changed = intact.clone();
    changed[65] ^= 1;
    fs::write(&damaged, changed).unwrap();
    expect_storage_error(&cluster, 0);
    let problem = store_problems(&cluster);
    let name = damaged.file_name().unwrap().to_str().unwrap();
    assert!(
        problem.contains(name) && problem.contains("Restore the object"),
        "{problem}"
    );
    produce_remote(&cluster, "later");
    fs::write(&damaged, intact).unwrap();
    assert_eq!(batches_from(&cluster, 0).len(), 4);
}

#[test]
fn nothing_is_committed_to_a_folder_that_has_been_unmounted() {
    let store = FolderStore::new();
    let cluster = store.cluster(&[1, 101]);
    create_topic(&cluster, 1, TIERED);
    produce_remote(&cluster, "first");
    cluster.run("configs alter --cluster --set remote.log.manager.task.interval.ms=3600000");
    fs::create_dir(store.0.path().join("other")).unwrap();
    store.toggle_outage();
    produce(&cluster, 0, &batch(&[b"second"])).unwrap();
    wait_until("the upload fails", || status(&cluster)["problem"].is_string());
    assert_eq!(list_offset(&cluster, LATEST_TIERED), 0);
    assert_eq!(list_offset(&cluster, EARLIEST_PENDING_UPLOAD), 1);
}

#[test]
fn brokers_that_each_have_their_own_folder_keep_their_replicas() {
    let stores = [FolderStore::new(), FolderStore::new()];
    let mut cluster = configure(&[1, 2, 101]);
    for (id, store) in (1..).zip(&stores) {
        cluster.set_on(id, "ottla.tier.url", store.root().to_str());
    }
    let cluster = cluster.started();
    wait_until("both brokers report the problem", || {
        let problems = store_problems(&cluster);
        problems.contains("no other broker has reached")
            && problems.contains("is not the cluster's object store")
    });
    cluster.run(&format!(
        "topics create {TOPIC} --partitions 1 --replication-factor 2 {TIERED}"
    ));
    produce(&cluster, 0, &batch(&[b"kept"])).unwrap();
    wait_until("the upload is refused", || {
        status(&cluster)["problem"].to_string().contains("must be shared")
    });
    assert_eq!(list_offset(&cluster, EARLIEST_LOCAL), 0);
}

#[test]
fn a_stale_leader_resumes_at_the_tiered_end_and_a_broker_with_another_folder_uploads_nothing() {
    let (store, unshared) = (FolderStore::new(), FolderStore::new());
    let mut cluster = store.cluster(&[1, 2, 101]);
    create_topic(&cluster, 2, TIERED);
    produce_remote(&cluster, "on both");
    let lost = leader(&cluster, 0);
    let stale = 3 - lost;
    cluster.stop(stale);
    produce_remote(&cluster, "on one");
    cluster.kill(&[lost]);
    cluster.start(&[stale]);
    cluster.wait_until_ready(&[stale]);
    wait_until("the stale replica is elected", || {
        attempt(&mut cluster.command(&format!("partitions recover {TOPIC} --partition 0 --yes")));
        let described = cluster.rows(&format!("topics describe {TOPIC}"));
        described[0]["leader"] == stale
    });
    assert_eq!(produce(&cluster, 0, &batch(&[b"after the election"])), Ok(2));
    assert_eq!(consume(&cluster, TOPIC), "on both\non one\nafter the election\n");
    let end = wait_until_only_remote(&cluster);

    cluster.start(&[lost]);
    cluster.wait_until_ready(&[lost]);
    move_to(&cluster, &[stale, lost]);
    cluster.stop(lost);
    cluster.set_on(lost, "ottla.tier.url", unshared.root().to_str());
    cluster.start(&[lost]);
    cluster.wait_until_ready(&[lost]);
    move_to(&cluster, &[lost]);
    produce(&cluster, 0, &batch(&[b"kept"])).unwrap();
    wait_until("the wrong folder is reported", || {
        let problem = status(&cluster)["problem"].to_string();
        problem.contains("is not the cluster's object store")
    });
    assert_eq!(list_offset(&cluster, EARLIEST_LOCAL), end);
    assert_eq!(files_below(&unshared.root()), Vec::<PathBuf>::new());
}
