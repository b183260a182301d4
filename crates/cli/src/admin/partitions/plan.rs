//! The reassignment JSON file of `kafka-reassign-partitions`.

use std::path::Path;

use anyhow::{Context, ensure};
use protocol::grpc::v1::PartitionTarget;
use serde::Deserialize;

#[derive(Debug, Deserialize)]
struct ReassignmentPlan {
    #[serde(default = "first_version")]
    version: i32,
    partitions: Vec<ReassignmentPlanEntry>,
}

#[derive(Debug, Deserialize)]
struct ReassignmentPlanEntry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    /// The log directories on the brokers. `any` lets the cluster choose.
    #[serde(default)]
    log_dirs: Vec<String>,
}

const fn first_version() -> i32 {
    1
}

/// Reads a plan, as Kafka's tool writes it or as an editor saves it.
pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<PartitionTarget>> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    parse(&text).with_context(|| format!("{} is not a valid reassignment plan", path.display()))
}

fn parse(text: &str) -> anyhow::Result<Vec<PartitionTarget>> {
    let plan: ReassignmentPlan = serde_json::from_str(text.trim_start_matches('\u{feff}'))?;
    ensure!(
        plan.version == first_version(),
        "the plan's version is {}; only version 1 is supported",
        plan.version
    );
    let targets = plan.partitions.into_iter().map(|entry| {
        let ReassignmentPlanEntry {
            topic,
            partition,
            replicas,
            log_dirs,
        } = entry;
        ensure!(
            !replicas.is_empty(),
            "partition {partition} of {topic} has no replicas"
        );
        ensure!(
            log_dirs.iter().all(|directory| directory == "any"),
            "partition {partition} of {topic} names log directories; use Apache Kafka's kafka-reassign-partitions to move replicas between them"
        );
        Ok(PartitionTarget {
            topic,
            partition,
            replicas,
            replication_factor: None,
            unpin: false,
        })
    });
    targets.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_is_parsed_regardless_of_how_it_was_saved() {
        let plain = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[2,3],"log_dirs":["any","any"]}]}"#;
        let saved = format!("\u{feff}{}\r\n", plain.replace(',', ",\r\n  "));
        let read = parse(plain).expect("a plan");
        assert_eq!(read, parse(&saved).expect("the same plan"));
        assert_eq!(
            (read[0].topic.as_str(), read[0].replicas.as_slice()),
            ("t", &[2, 3][..])
        );
    }

    #[test]
    fn unsupported_plans_are_rejected_with_a_reason() {
        for (text, words) in [
            (r#"{"version":2,"partitions":[]}"#, "version is 2"),
            (
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":[]}]}"#,
                "no replicas",
            ),
            (
                r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":["/d"]}]}"#,
                "log directories",
            ),
            ("{", "EOF"),
        ] {
            let error = parse(text).expect_err("no plan").to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
