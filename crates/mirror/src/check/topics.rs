//! Checks that every topic can be read from the source and created in the target.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::BrokerError;
use protocol::{TopicName, batch::MAGIC};

use super::FindingLevel::{Blocker, Note, Unchecked, Warning};
use super::{FindingCollector, SourceObservation, TargetObservation};

/// The number of partitions up to which Ottla is tested.
const SUPPORTED_PARTITIONS: usize = 100_000;

pub(super) fn check(
    source: &SourceObservation,
    target: Option<&TargetObservation>,
    findings: &mut FindingCollector,
) {
    check_availability(source, findings);
    check_formats(source, findings);
    let partitions = source.partitions().count();
    if partitions > SUPPORTED_PARTITIONS {
        let problem =
            format!("There are {partitions} partitions, and Ottla supports {SUPPORTED_PARTITIONS}.");
        findings.add(
            Warning,
            "partition-count",
            ["the source"],
            problem,
            "Split the topics between clusters.",
        );
    }
    match target {
        Some(target) => check_target(source, target, findings),
        None => findings.add(
            Note,
            "target",
            ["the target"],
            "No Ottla cluster was given, so topic names, groups, users and free disk space were not compared.",
            "Pass --bootstrap-server to compare them.",
        ),
    }
}

/// Records a failed read of a topic. A missing `permission` is a blocker, and any other error leaves the topic unchecked.
pub(super) fn report_failure(
    findings: &mut FindingCollector,
    topic: &TopicName,
    permission: &str,
    error: &BrokerError,
) {
    if error.is_authorization_failure() {
        let problem = format!("The principal lacks the {permission} permission on these topics.");
        findings.add(
            Blocker,
            "permission",
            [topic],
            problem,
            "Add an ACL that allows it.",
        );
    } else {
        findings.inspected("topic", topic, &Err::<(), _>(error));
    }
}

fn check_availability(source: &SourceObservation, findings: &mut FindingCollector) {
    for (id, broker) in &source.brokers {
        if let Err(error) = broker {
            let next_step = "Every broker must be reachable at its advertised address.";
            findings.add(Blocker, "broker", [format!("broker {id}")], error, next_step);
        }
    }
    for (name, topic) in &source.metadata.topics {
        if let Err(error) = topic {
            report_failure(findings, name, "DESCRIBE", error);
        }
    }
    let without_id = source
        .metadata
        .topics
        .iter()
        .filter(|(_, topic)| topic.as_ref().is_ok_and(|topic| topic.id.is_zero()));
    findings.add(
        Blocker,
        "version",
        without_id.map(|(name, _)| name),
        "These topics have no topic id, which a link needs.",
        "Set inter.broker.protocol.version to 2.8 or later.",
    );
    let problem = "These topics have replicas on disk, but are not visible to the principal.";
    let next_step = "Allow DESCRIBE on them. If they were just created or deleted, run the check again.";
    findings.add(Blocker, "permission", &source.hidden_topics, problem, next_step);
    let offline = source
        .partitions()
        .filter(|(_, partition)| partition.leader.is_none())
        .map(|(name, _)| name);
    let offline = offline.chain(source.offline_internal_partitions.iter().cloned());
    findings.add(
        Blocker,
        "offline-partition",
        offline,
        "These partitions have no leader.",
        "Bring their brokers back.",
    );
    if source.metadata.topics.is_empty() {
        let next_step = "Check the topic pattern, and the principal's DESCRIBE permission.";
        findings.add(
            Unchecked,
            "topic",
            ["the source"],
            "No topic is selected.",
            next_step,
        );
    }
}

fn check_formats(source: &SourceObservation, findings: &mut FindingCollector) {
    let Some(samples) = findings.inspected("record-format", "the oldest batches", &source.oldest_formats)
    else {
        return;
    };
    for (partition, format) in samples {
        match format {
            Ok(None | Some(MAGIC)) => {}
            Ok(Some(format)) => findings.add(
                Blocker,
                "record-format",
                [partition],
                format!("The oldest batch has record format {format}, and Ottla stores only format {MAGIC}."),
                "Wait until retention removes the old batches, delete them, or produce the records to a new topic.",
            ),
            Err(error) => report_failure(findings, &partition.topic, "READ", error),
        }
    }
    let (sampled, all) = (samples.len(), source.partitions().count());
    if sampled < all {
        let problem = format!("The record format was sampled in {sampled} of {all} partitions.");
        let next_step = "Select fewer topics with --topics to sample more of their partitions.";
        findings.add(Note, "record-format", ["the source"], problem, next_step);
    }
}

fn check_target(source: &SourceObservation, target: &TargetObservation, findings: &mut FindingCollector) {
    for (id, broker) in &target.brokers {
        findings.inspected("target", format_args!("target broker {id}"), broker);
    }
    // Kafka and Ottla treat names that differ only in `.` and `_` as the same name.
    let folded = |name: &TopicName| name.as_str().replace('.', "_");
    let existing = || {
        target
            .metadata
            .topics
            .iter()
            .map(|(name, topic)| (name, topic.as_ref().ok().map(|topic| topic.id)))
    };
    let ids_by_name: BTreeMap<_, _> = existing().map(|(name, id)| (folded(name), id)).collect();
    let ids: BTreeSet<_> = existing().filter_map(|(_, id)| id).collect();
    let brokers = target.metadata.brokers.len();
    for (name, topic) in &source.metadata.topics {
        let Ok(topic) = topic else { continue };
        let conflict = match ids_by_name.get(&folded(name)) {
            Some(id) if *id == Some(topic.id) => {
                let problem = "The target already has these topics, with the same topic ids.";
                findings.add(
                    Warning,
                    "topic-exists",
                    [name],
                    problem,
                    "Compare the copy with `ottla mirror verify`.",
                );
                continue;
            }
            Some(_) => Some("The target has other topics with the same or colliding names."),
            None => ids
                .contains(&topic.id)
                .then_some("The target has the ids of these topics under other names."),
        };
        if let Some(problem) = conflict {
            findings.add(
                Blocker,
                "topic-exists",
                [name],
                problem,
                "Delete the topics in the target, or leave them out.",
            );
        }
        if topic
            .partitions
            .iter()
            .any(|partition| partition.replicas.len() > brokers)
        {
            let problem =
                format!("The replication factor exceeds the target's number of brokers, which is {brokers}.");
            findings.add(
                Warning,
                "replication-factor",
                [name],
                problem,
                "Add brokers, or accept fewer replicas.",
            );
        }
    }
}
