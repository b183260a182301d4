//! Deletions reach the store, and remove nothing else.

use protocol::ErrorCode;

use super::*;
use harness::kafka_requests::delete_records;

#[test]
fn deletions_reach_the_store_and_spare_unknown_objects() {
    let store = FolderStore::new();
    let mut cluster = store.cluster(&[1, 101]);
    create_topic(&cluster, 1, TIERED);
    produce(&cluster, 0, &batch(&[b"a", b"b"])).unwrap();
    wait_until_only_remote(&cluster);
    for value in ["c", "d", "e"] {
        produce_remote(&cluster, value);
    }
    let segments = store.objects("segment");
    assert_eq!(segments.len(), 4);
    // An object with a segment's name and a committed sequence number is an orphan.
    let name = segments[0].file_stem().unwrap().to_str().unwrap();
    let (prefix, random) = name.rsplit_once('-').unwrap();
    let orphan = segments[0].with_file_name(format!("{prefix}-{}.segment", "0".repeat(random.len())));
    let unknown = segments[0].with_file_name("notes.txt");
    for path in [&orphan, &unknown] {
        let file = fs::File::create(path).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
    }
    wait_until("the orphan is deleted", || !orphan.exists());
    wait_until("the unknown object is reported", || {
        cluster.run("tier brokers").contains("notes.txt")
    });

    // The new log start offset survives a crash, even inside an object.
    delete_records(&cluster, 0, 1).unwrap();
    cluster.kill(&[1]);
    cluster.start(&[1]);
    cluster.wait_until_ready(&[1]);
    assert_eq!(list_offset(&cluster, EARLIEST), 1);
    assert_eq!(
        fetch(&cluster, 0, 0).error_code,
        ErrorCode::OffsetOutOfRange.code()
    );
    assert_eq!(consume(&cluster, TOPIC), "b\nc\nd\ne\n");
    delete_records(&cluster, 0, 2).unwrap();
    wait_until("the first segment is deleted", || {
        store.objects("segment") == segments[1..]
    });

    let two_batches = 2 * batch(&[b"e"]).len();
    set(&cluster, &[&format!("retention.bytes={two_batches}")]);
    wait_until("retention deletes a segment", || {
        store.objects("segment") == segments[2..]
    });
    assert_eq!(consume(&cluster, TOPIC), "d\ne\n");
    set(&cluster, &["retention.ms=1"]);
    wait_until("retention deletes the rest", || {
        store.objects("segment").is_empty()
    });
    assert_eq!(list_offset(&cluster, EARLIEST), 5);

    set(&cluster, &["retention.ms=-1", "retention.bytes=-1"]);
    produce_remote(&cluster, "f");
    let rejected = fails(
        &cluster,
        &format!("configs alter --topic {TOPIC} --set remote.storage.enable=false"),
    );
    assert!(rejected.contains("remote.log.delete.on.disable"), "{rejected}");
    set(
        &cluster,
        &["remote.storage.enable=false", "remote.log.delete.on.disable=true"],
    );
    wait_until("turning tiering off deletes the segments", || {
        store.objects("segment").is_empty()
    });
    set(&cluster, &["remote.storage.enable=true"]);
    produce_remote(&cluster, "g");
    assert_eq!(consume(&cluster, TOPIC), "g\n");

    cluster.run(&format!("topics delete {TOPIC}"));
    cluster.run(&format!("topics undelete {TOPIC}"));
    produce_remote(&cluster, "h");
    assert_eq!(consume(&cluster, TOPIC), "g\nh\n");

    cluster.run(&format!("topics delete --purge {TOPIC}"));
    wait_until("the topic's objects are deleted", || {
        store.objects("segment").is_empty() && store.objects("manifest").is_empty()
    });
    assert!(unknown.exists());
}
