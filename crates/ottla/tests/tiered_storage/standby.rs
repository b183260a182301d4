//! A standby and a restored cluster have their original's settings, or name what differs.

use super::*;

const VALIDATION: &str = "confluent.value.schema.validation";
const PRIMARYS_FILE: &str = "
topics:
  - {name: archive, partitions: 1, replicationFactor: 1, config: {remote.storage.enable: true}}
  - {name: profiles, partitions: 2, config: {cleanup.policy: compact}}
groups:
  - {name: workers, config: {share.isolation.level: read_committed, share.delivery.count.limit: 3}}
";

/// A cluster whose default retention no other cluster has, and to which `file` is applied.
fn primary(store: &FolderStore, file: &str) -> Cluster {
    let mut cluster = configure(&[1, 101]).with(&[("ottla.tier.url", store.root().to_str().unwrap())]);
    cluster.set_cluster_id("primary");
    let cluster = cluster.started();
    wait_for_store(&cluster);
    cluster.run("configs alter --cluster --set log.retention.ms=-1");
    cluster.run(&format!("apply -f {}", cluster.write("cluster.yaml", file)));
    cluster
}

/// Whether the cluster matches `file`, and the output.
fn check(cluster: &Cluster, file: &str) -> (bool, String) {
    let path = cluster.write("cluster.yaml", file);
    attempt(&mut cluster.command(&format!("apply -f {path} --check --prune topics,groups")))
}

/// Runs a command that must succeed, and returns its standard error too.
fn succeeds(cluster: &Cluster, line: &str) -> String {
    let (succeeded, output) = attempt(&mut cluster.command(line));
    assert!(succeeded, "{line}: {output}");
    output
}

#[test]
fn a_standby_matches_the_primarys_file_and_a_failover_names_the_rest_without_the_primary() {
    let store = FolderStore::new();
    let file = PRIMARYS_FILE.replace("compact}", &format!("compact, {VALIDATION}: true}}"));
    let (mut east, west) = (primary(&store, &file), store.cluster(&[1, 101]));
    wait_for_store(&west);
    east.run("configs alter --group own --set share.delivery.count.limit=3");
    west.run("configs alter --group own --set share.delivery.count.limit=4");
    west.run(&format!(
        "mirror create dr --source-servers {}",
        east.bootstrap_servers()
    ));
    let status = succeeds(&west, "mirror status dr --wait-for-lag 0");
    west.run("mirror pause dr");
    east.kill(&[1, 101]);
    for output in [status, succeeds(&west, "mirror failover dr --dry-run")] {
        for named in [
            VALIDATION,
            "log.retention.ms is -1 at the source, and 604800000 here",
            "group \"own\": share.delivery.count.limit is 3 at the source",
            "delegation tokens",
        ] {
            assert!(output.contains(named), "{named}: {output}");
        }
    }
    let own = west.rows("configs describe --group own");
    let limit = own.iter().find(|row| row["key"] == "share.delivery.count.limit");
    assert_eq!(limit.unwrap()["value"], "4");
    west.run("configs alter --group own --delete share.delivery.count.limit");
    let (matches, output) = check(&west, &file);
    assert!(matches && output.contains(VALIDATION), "{output}");

    west.run("mirror failover dr --yes");
    let (matches, output) = check(&west, &file);
    assert!(!matches && !output.contains("retention"), "{output}");
    west.run(&format!(
        "apply -f {} --prune configs",
        west.write("cluster.yaml", &file)
    ));
    assert!(check(&west, &file).0);
    assert!(
        west.run("configs describe --topic profiles")
            .contains("retention.ms")
    );
    let status = succeeds(&west, "mirror status dr");
    assert!(
        !status.contains(VALIDATION) && status.contains("log.retention.ms"),
        "{status}"
    );
}

#[test]
fn a_restore_matches_the_primarys_file_keeps_the_audit_topic_closed_and_names_the_rest() {
    let store = FolderStore::new();
    let mut old = primary(&store, PRIMARYS_FILE);
    for line in [
        "configs alter --cluster --set ottla.audit.topic.enable=true",
        "configs alter --cluster --set ottla.audit.topic.enable=false",
        "configs alter --topic __ottla_audit --set remote.storage.enable=true",
        "configs alter --topic archive --set ottla.iceberg.mode=key_value",
        "tier upload archive __ottla_audit",
    ] {
        old.run(line);
    }
    old.kill(&[1, 101]);

    let mut new = store.cluster(&[1, 2, 101]);
    wait_for_store(&new);
    let alone = succeeds(&new, "tier restore --topic archive");
    assert!(alone.contains("set ottla.iceberg.mode=key_value"), "{alone}");
    // A producer has reached the cluster first.
    new.run("topics create profiles --partitions 1 --replication-factor 1");
    let backups = new.rows("tier backups");
    let backup = backups.iter().find(|row| row["this_cluster"] == false).unwrap();
    let restore = format!("tier restore --from {}", backup["backup"].as_str().unwrap());
    for _ in 0..2 {
        let output = fails(&new, &restore);
        let named =
            "partition count is 1, and 2 in the backup; cleanup.policy is delete, and compact in the backup";
        assert!(output.contains(named), "{output}");
    }
    new.run("topics delete profiles --purge");
    let output = succeeds(&new, &restore);
    assert!(
        output.contains("log.retention.ms is -1 in the backup's cluster"),
        "{output}"
    );
    let (matches, output) = check(&new, PRIMARYS_FILE);
    assert!(matches, "{output}");
    new.run("configs alter --topic profiles --set retention.ms=1000");
    new.run(&restore);

    let forged = attempt(new.command("produce __ottla_audit").stdin(new.input("forged\n")));
    assert!(!forged.0, "{}", forged.1);
    new.run("configs alter --cluster --set ottla.audit.topic.enable=true");

    let leader = new.rows("topics describe archive")[0]["leader"].as_i64().unwrap() as i32;
    new.kill(&[leader]);
    wait_until("the offline partition is shown", || {
        let (succeeded, output) = attempt(&mut new.command_at(3 - leader, "tier status archive"));
        !succeeded && output.contains("it has no leader")
    });
}

#[test]
fn a_transaction_that_the_failed_primary_still_has_open_does_not_hold_up_the_reversal() {
    let store = FolderStore::new();
    let (east, west) = (
        primary(&store, &format!("topics: [{{name: {TOPIC}}}]")),
        store.cluster(&[1, 101]),
    );
    let [east_servers, west_servers] = [&east, &west].map(Cluster::bootstrap_servers);
    Producer::new(&east, true)
        .send_in_transaction(&east, b"abandoned")
        .unwrap();
    west.run(&format!("mirror create dr --source-servers {east_servers}"));
    west.run("mirror status dr --wait-for-lag 0");
    west.run("mirror failover dr --yes");
    let mut restarted = Producer::new(&west, true);
    restarted.send_in_transaction(&west, b"west").unwrap();
    restarted.end_transaction(&west, true);
    west.run(&format!(
        "mirror failback dr --yes --peer-bootstrap-server {east_servers} --reverse-servers {west_servers}"
    ));
    east.run(&format!("mirror reverse dr --timeout 120 --peer-bootstrap-server {west_servers} --reverse-servers {east_servers}"));
    restarted.send_in_transaction(&east, b"east").unwrap();
    restarted.end_transaction(&east, true);
    assert_eq!(consume(&east, TOPIC), "west\neast\n");
}
