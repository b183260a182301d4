//! Checks the dependency order of the crates (docs/internals/architecture.md) with `cargo metadata`. A crate may depend
//! only on crates in lower layers.

use std::{collections::BTreeMap, process::Command};

/// Each crate with the crates of this workspace that it may use.
const ALLOWED: &[(&str, &[&str])] = &[
    ("protocol-grpc", &[]),
    ("protocol", &["protocol-grpc"]),
    ("human-units", &[]),
    ("record-filter", &["human-units"]),
    ("memory-budget", &[]),
    ("supervision", &[]),
    ("security", &[]),
    ("schemas", &["human-units"]),
    ("schema-worker", &["memory-budget", "schemas"]),
    ("transport", &["protocol", "security"]),
    ("metadata", &["human-units", "protocol", "security"]),
    ("properties", &["security", "transport"]),
    (
        "kafka-client",
        &["protocol", "security", "transport", "properties"],
    ),
    ("mirror", &["protocol", "security", "metadata", "kafka-client"]),
    ("record-validation", &["protocol", "metadata"]),
    ("tables", &["memory-budget", "protocol", "metadata", "schemas"]),
    ("storage", &["memory-budget", "protocol", "metadata"]),
    (
        "replication",
        &["memory-budget", "protocol", "transport", "metadata", "storage"],
    ),
    (
        "tiering",
        &[
            "memory-budget",
            "protocol",
            "transport",
            "metadata",
            "storage",
            "replication",
        ],
    ),
    ("coordinator", &["protocol", "metadata", "storage", "replication"]),
    (
        "controller",
        &["protocol", "security", "transport", "metadata", "storage"],
    ),
    (
        "server",
        &["protocol", "security", "transport", "metadata", "storage"],
    ),
    (
        "cli",
        &[
            "protocol",
            "security",
            "transport",
            "metadata",
            "properties",
            "kafka-client",
            "mirror",
            "human-units",
            "record-filter",
            "schemas",
        ],
    ),
    (
        "import",
        &[
            "protocol",
            "security",
            "metadata",
            "storage",
            "coordinator",
            "controller",
        ],
    ),
    (
        "broker",
        &[
            "memory-budget",
            "server",
            "protocol",
            "security",
            "transport",
            "metadata",
            "storage",
            "replication",
            "coordinator",
            "kafka-client",
            "mirror",
            "record-filter",
            "record-validation",
            "tiering",
            "tables",
            "schemas",
            "schema-worker",
        ],
    ),
    (
        "ottla",
        &[
            "memory-budget",
            "protocol",
            "security",
            "transport",
            "metadata",
            "storage",
            "replication",
            "coordinator",
            "controller",
            "broker",
            "broker-kafka",
            "broker-lifecycle",
            "server",
            "cli",
            "import",
            "properties",
            "tiering",
            "schemas",
            "schema-worker",
        ],
    ),
];

/// Each of these crates may use the one before it, and all that one may use.
const BROKER_LAYERS: [&str; 5] = [
    "broker",
    "broker-api",
    "broker-kafka",
    "broker-rest",
    "broker-lifecycle",
];

/// Crates under `tests/` and `bench/` may use any crate of the product; no product crate may use them, except for
/// `features` and `harness` in tests.
const PRODUCT: &str = "/crates/";

#[test]
fn crates_depend_only_on_lower_layers() {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo is running this test");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let packages = metadata["packages"].as_array().expect("a list");
    let members: Vec<&str> = packages
        .iter()
        .filter_map(|package| package["name"].as_str())
        .collect();
    let mut allowed: BTreeMap<_, _> = ALLOWED
        .iter()
        .map(|&(name, below)| (name, below.to_vec()))
        .collect();
    for pair in BROKER_LAYERS.windows(2) {
        allowed.insert(pair[1], [&allowed[pair[0]][..], &pair[..1]].concat());
    }
    let mut seen = 0;
    for package in packages {
        let name = package["name"].as_str().expect("a name");
        if !package["manifest_path"]
            .as_str()
            .is_some_and(|path| path.contains(PRODUCT))
        {
            continue;
        }
        let below = allowed
            .get(name)
            .unwrap_or_else(|| panic!("crate {name} is not drawn in the house"));
        seen += 1;
        for dependency in package["dependencies"].as_array().expect("a list") {
            let target = dependency["name"].as_str().expect("a name");
            let is_for_tests = matches!(target, "features" | "harness") && dependency["kind"] == "dev";
            // Every crate may start supervised tasks.
            if members.contains(&target) && !is_for_tests && target != "supervision" {
                assert!(below.contains(&target), "{name} must not use {target}");
            }
        }
    }
    assert_eq!(seen, allowed.len(), "every crate of the house is there");
}
