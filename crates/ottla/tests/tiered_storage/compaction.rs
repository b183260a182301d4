//! Compacted topics, whose records are compacted in the store.

use protocol::batch::BatchBuilder;

use super::*;

fn put(cluster: &Cluster, records: &[(&str, Option<&str>)]) {
    let records: Vec<_> = records
        .iter()
        .map(|(key, value)| (Some(key.as_bytes()), value.map(str::as_bytes)))
        .collect();
    produce(
        cluster,
        0,
        &BatchBuilder::default().build_records(&records).into(),
    )
    .unwrap();
}

/// Waits until librdkafka reads exactly these lines of offset, key and value.
fn expect_records(cluster: &Cluster, expected: &str) {
    wait_until(&format!("the topic has {expected}"), || {
        cluster
            .run(&format!(
                "consume {TOPIC} --from-beginning --exit --format %o:%k=%s"
            ))
            .lines()
            .eq(expected.split_terminator(','))
    });
}

#[test]
fn a_compacted_topic_is_compacted_in_the_store_and_restored_from_it() {
    let (store, nodes) = (FolderStore::new(), [1, 2, 101]);
    let mut cluster = store.cluster(&nodes);
    let configs = "--config cleanup.policy=compact --config min.cleanable.dirty.ratio=0";
    create_topic(
        &cluster,
        2,
        &format!("--config remote.storage.enable=true {configs}"),
    );
    put(&cluster, &[("a", Some("1")), ("b", Some("1")), ("c", Some("1"))]);
    put(&cluster, &[("a", Some("2"))]);
    put(&cluster, &[("b", None)]);
    expect_records(&cluster, "2:c=1,3:a=2,4:b=NULL,");
    wait_until("the objects are merged, and the local copies deleted", || {
        store.objects("segment").len() == 1 && local_bytes(&cluster, 1) + local_bytes(&cluster, 2) == 0
    });

    set(&cluster, &["delete.retention.ms=0"]);
    put(&cluster, &[("b", None), ("c", None)]);
    expect_records(&cluster, "3:a=2,");

    cluster.kill(&nodes);
    cluster.wipe(&nodes);
    let cluster = cluster.started();
    wait_for_store(&cluster);
    cluster.run("tier restore");
    put(&cluster, &[("a", Some("3")), ("b", Some("3"))]);
    expect_records(&cluster, "7:a=3,8:b=3,");
}
