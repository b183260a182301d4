//! A replica directory that is not in the metadata becomes a stray replica. It is listed, and can be removed only by
//! its exact name.

use std::{
    fs,
    process::Output,
    thread,
    time::{Duration, Instant},
};

use harness::{DevNode, server_node::ottla};
use serde_json::Value;

fn brokers(node: &DevNode, arguments: &[&str]) -> Output {
    let address = node.address().to_string();
    let mut command = ottla(&["brokers", "--bootstrap-server", &address, "--output", "json"]);
    command.args(arguments).output().unwrap()
}

/// The stray replicas that `ottla brokers describe` lists.
fn aside(node: &DevNode) -> Vec<Value> {
    let described = brokers(node, &["describe"]);
    assert!(described.status.success(), "{described:?}");
    let rows: Vec<Value> = serde_json::from_slice(&described.stdout).unwrap();
    rows.into_iter().filter(|row| row["state"] == "aside").collect()
}

#[test]
fn a_stray_replica_is_shown_and_removed_by_name() {
    let mut node = DevNode::start(&[]);
    assert!(aside(&node).is_empty());
    // A partition directory that was restored by mistake.
    let ghost = node.data().join("logs/ghost-3");
    fs::create_dir(&ghost).unwrap();
    fs::write(
        ghost.join("partition.metadata"),
        "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAABw\n",
    )
    .unwrap();
    fs::write(ghost.join("notes"), [0; 1000]).unwrap();
    node.kill_and_restart();

    let found = aside(&node);
    assert_eq!(found.len(), 1, "{found:?}");
    let (path, bytes) = (found[0]["path"].as_str().unwrap(), found[0]["bytes"].as_u64());
    assert_eq!(
        (&found[0]["topic"], &found[0]["partition"]),
        (&"ghost".into(), &3.into())
    );
    assert!(bytes >= Some(1000) && found[0]["why"].is_string(), "{found:?}");
    // The metrics are updated periodically.
    let deadline = Instant::now() + Duration::from_secs(60);
    while !node.http_get("/metrics").unwrap().contains("ottla_aside_bytes{") {
        assert!(Instant::now() < deadline, "no metric of what lies aside");
        thread::sleep(Duration::from_millis(50));
    }

    let name = path.rsplit('/').next().unwrap();
    for wrong in ["ghost-3", "ghost", "", "../logs"] {
        let refused = brokers(&node, &["remove-stray", "1", wrong]);
        let why = String::from_utf8_lossy(&refused.stderr);
        assert!(
            !refused.status.success() && why.contains("no stray replica named"),
            "{wrong:?}: {why}"
        );
        assert_eq!(aside(&node).len(), 1);
    }
    let removed = brokers(&node, &["remove-stray", "1", name]);
    assert!(removed.status.success(), "{removed:?}");
    assert!(aside(&node).is_empty());
    assert!(!fs::exists(path).unwrap());
}
