//! A real S3 server on loopback, which `scripts/with-s3.sh` starts. Every broker has explicit credentials.

use harness::succeed;

use super::*;

#[test]
#[ignore = "needs the server of scripts/with-s3.sh"]
fn an_s3_server_stores_large_segments_and_its_errors_name_the_remedy() {
    let port: u16 = std::env::var("OTTLA_TEST_S3_PORT").unwrap().parse().unwrap();
    let mut cluster = configure(&[1, 2, 3, 101]).with(&[
        (
            "ottla.tier.url",
            &format!("s3://ottla/test/{}", uuid::Uuid::new_v4()),
        ),
        ("ottla.tier.endpoint", &format!("http://127.0.0.1:{port}")),
        ("ottla.tier.access.key.id", "test"),
        ("ottla.tier.secret.access.key", "testsecret"),
    ]);
    cluster.set_on(2, "ottla.tier.secret.access.key", Some("wrongsecret"));
    cluster.set_on(3, "ottla.tier.url", Some("s3://missing"));
    let mut cluster = cluster.started();
    wait_until("each broker reports its state", || {
        let rows = cluster.rows("tier brokers");
        let has = |broker: usize, text| rows[broker - 1]["problem"].to_string().contains(text);
        has(1, "no other broker") && has(2, "Check the credentials") && has(3, "Create the bucket")
    });
    assert!(!store_problems(&cluster).contains("wrongsecret"));
    cluster.kill(&[2]);
    cluster.set_on(2, "ottla.tier.secret.access.key", Some("testsecret"));
    cluster.start(&[2]);
    cluster.wait_until_ready(&[2]);

    // The records become one object of three parts.
    cluster.run(&format!(
        "topics create {TOPIC} --partitions 1 --replication-factor 1"
    ));
    move_to(&cluster, &[1]);
    for filler in 0..20 {
        produce(&cluster, 0, &batch(&[&vec![filler; 1_000_000]])).unwrap();
    }
    let batches = batches_from(&cluster, 0);
    set(&cluster, &["remote.storage.enable=true", "local.retention.ms=1"]);
    wait_until_only_remote(&cluster);
    assert!(batches_from(&cluster, 0) == batches, "the records differ");

    // A purge ends only after its listings and deletions have succeeded.
    let is_listed = || {
        let listed = succeed(
            cluster
                .command_at(1, "tier backups --topics")
                .arg("--output=json"),
        );
        listed.contains(TOPIC)
    };
    wait_until("the backup lists the topic", is_listed);
    cluster.run(&format!("topics delete --purge {TOPIC}"));
    wait_until("the topic is purged", || !is_listed());
}
