use std::path::Path;

use super::super::desired::DesiredState;
use super::super::document::{check_skipped_for_removal, parse};

/// The topics of the file, or its problems.
fn topics(yaml: &str) -> Result<Vec<String>, String> {
    let documents = parse(Path::new("f"), yaml.as_bytes()).map_err(|error| error.to_string())?;
    let mut problems = Vec::new();
    let desired = DesiredState::of(documents, false, &mut problems);
    match problems.pop() {
        Some(problem) => Err(problem),
        None => Ok(desired.topics.keys().map(ToString::to_string).collect()),
    }
}

#[test]
fn other_resources_are_skipped_whatever_their_keys_and_their_order() {
    let chart = "
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata: {name: shop, labels: {replicas: [1]}}
---
kind: Kafka
apiVersion: kafka.strimzi.io/v1
spec: {kafka: {config: {a: {b: c}}}, topics: 7}
---
apiVersion: v1
data: {file: text}
kind: ConfigMap
---
apiVersion: v1
items:
- {apiVersion: apps/v1, kind: Deployment, spec: {replicas: many, template: {}}, users: [x]}
- {apiVersion: kafka.strimzi.io/v1, kind: KafkaTopic, metadata: {name: orders}, spec: {partitions: 3}}
kind: List
---
apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: shop}
spec: {authentication: {type: tls, validityDays: 90, renewalDays: 20}}
";
    assert_eq!(topics(chart), Ok(vec!["orders".to_owned()]));
}

#[test]
fn a_misspelling_is_never_taken_for_another_resource() {
    for (yaml, expected) in [
        ("apiVersion: v1\nkind: KafkaTopics\n", "did you mean KafkaTopic?"),
        ("apiVersion: v1\nkind: kafkauser\n", "did you mean KafkaUser?"),
        ("kind: Topic\nmetadata: {name: a}\n", "unknown kind Topic"),
        ("apiVersion: v1\nspek: {}\nkind: KafkaTopic\n", "spek"),
        ("apiVersion: v1\nkind: KafkaTopic\nspek: {}\n", "spek"),
        ("apiVersion: v1\nknid: KafkaTopic\n", "needs a kind"),
        ("topcs: []\n", "topcs"),
    ] {
        let error = topics(yaml).expect_err(yaml);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn only_kinds_that_declare_nothing_are_skipped_if_something_may_be_removed() {
    for (yaml, expected) in [
        (
            "apiVersion: kafka.strimzi.io/v1beta2\nkind: Topic\nmetadata: {name: a}\n",
            1,
        ),
        (
            "apiVersion: v1\nkind: Template\nobjects: [{kind: KafkaTopic, metadata: {name: a}}]\n",
            1,
        ),
        ("apiVersion: v1\nkind: Topics\ntopics: [{name: a}]\n", 1),
        (
            "apiVersion: v1\nkind: List\nitems: [{apiVersion: v1, kind: Topic}]\n",
            1,
        ),
        (
            "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization\nresources: [../base]\n",
            1,
        ),
        ("apiVersion: kafka.strimzi.io/v1\nkind: Kafka\n", 0),
        ("apiVersion: apps/v1\nkind: Deployment\n", 0),
    ] {
        let documents = parse(Path::new("f"), yaml.as_bytes()).expect(yaml);
        let mut problems = Vec::new();
        check_skipped_for_removal(&documents, &mut problems);
        assert_eq!(problems.len(), expected, "{yaml}");
    }
}
