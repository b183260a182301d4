//! The health of tiered storage.

use protocol::grpc::v1::{DescribeTieringResponse, HealthLevel, HealthProblem};

use super::{argument, list, problem};

const KIND: &str = "tiered-storage";

/// For how long a partition's work may fail or be late before that is a problem. Single failures are retried silently.
const OVERDUE_MS: u64 = 60_000;

/// Splits an error into its first sentence and the remedy that follows it.
pub(super) fn fact_and_remedy<'a>(error: &'a str, otherwise: &'a str) -> (&'a str, String) {
    let (fact, remedy) = error.rsplit_once(". ").unwrap_or((error, otherwise));
    (fact, format!("{remedy}."))
}

/// Warnings for brokers that cannot use the store and for topics whose uploads are overdue, and notes about objects that
/// are never deleted.
pub(super) fn problems(tiering: &DescribeTieringResponse) -> Vec<HealthProblem> {
    let (mut problems, mut has_reported_doubt) = (Vec::new(), false);
    for broker in &tiering.brokers {
        let id = broker.broker_id;
        let mut add = |level, sentence: String, advice: String| {
            problems.push(HealthProblem {
                broker_id: Some(id),
                ..problem(level, KIND, sentence, advice)
            });
        };
        if !broker.error.is_empty() && broker.error != tiering::STORE_UNCHECKED {
            let (fact, remedy) = fact_and_remedy(&broker.error, "Check the broker's log");
            add(
                HealthLevel::Warning,
                format!("Broker {id} cannot use the object store: {fact}."),
                remedy,
            );
        }
        // All brokers have the same doubt.
        if !broker.ownership_doubt.is_empty() && !std::mem::replace(&mut has_reported_doubt, true) {
            let (fact, remedy) = fact_and_remedy(&broker.ownership_doubt, "Check the broker's log");
            let usages = tiering.topics.iter().filter_map(|topic| topic.usage.as_ref());
            let bytes = usages
                .map(|usage| usage.awaiting_claim_bytes)
                .chain(tiering.brokers.iter().map(|broker| broker.awaiting_claim_bytes))
                .fold(0, u64::saturating_add);
            add(
                HealthLevel::Warning,
                format!("Deletions in the object store have stopped: {fact}. So far, {bytes} bytes wait."),
                remedy,
            );
        }
        if !broker.stale_backup.is_empty() {
            let (fact, remedy) = fact_and_remedy(&broker.stale_backup, "Run `ottla tier verify`");
            add(
                HealthLevel::Warning,
                format!("The backup is out of date: {fact}."),
                remedy,
            );
        }
        if !broker.damaged_object.is_empty() {
            let (fact, remedy) = fact_and_remedy(&broker.damaged_object, "Check the broker's log");
            add(
                HealthLevel::Critical,
                format!("Tiered records are unreadable on broker {id}: {fact}."),
                remedy,
            );
        }
        if !broker.unknown_objects.is_empty() {
            let sentence = format!(
                "The object store has objects that no topic uses: {}.",
                list(&broker.unknown_objects)
            );
            add(
                HealthLevel::Ok,
                sentence,
                "Ottla never deletes them. Delete them yourself if you do not need them.".to_owned(),
            );
        }
    }
    let behind = tiering.conflicts.iter();
    let behind: Vec<_> = behind
        .filter(|conflict| conflict.stored_end_offset != Some(conflict.diverging_offset))
        .map(|conflict| format!("{}-{}", conflict.topic, conflict.partition))
        .collect();
    if !behind.is_empty() {
        problems.push(problem(
            HealthLevel::Critical,
            KIND,
            format!(
                "These partitions accept no writes, because another copy of this cluster may have uploaded newer records: {}.",
                list(&behind)
            ),
            "If this cluster is the one to keep, stop the other one. If that was a clone, run `ottla tier claim --discard-uploads`, \
             which keeps this cluster's records and deletes the other's uploads. If this cluster was started from an old \
             snapshot, run `ottla tier claim`, which keeps the other's uploads in place of this cluster's records."
                .to_owned(),
        ));
    }
    for topic in &tiering.topics {
        let (name, usage) = (&topic.name, topic.usage.clone().unwrap_or_default());
        let mut add = |level, sentence: String, advice: String| {
            problems.push(HealthProblem {
                topic: name.clone(),
                ..problem(level, KIND, sentence, advice)
            });
        };
        // A broker that cannot use the store is reported once, and not for each of its topics.
        let is_reported = tiering
            .brokers
            .iter()
            .any(|broker| !broker.error.is_empty() && usage.error.ends_with(&broker.error));
        if usage.overdue_ms >= OVERDUE_MS && !is_reported {
            let (minutes, status) = (
                usage.overdue_ms / 60_000,
                format!("Run `ottla tier status {}`", argument(name)),
            );
            let (fact, remedy) = match usage.error.as_str() {
                "" => (
                    "its uploads have not caught up with the producers",
                    "Raise `remote.log.manager.copy.max.bytes.per.second`, or check the store's throughput."
                        .to_owned(),
                ),
                error => fact_and_remedy(error, &status),
            };
            add(
                HealthLevel::Warning,
                format!("The tiering of topic {name} is {minutes} min overdue: {fact}."),
                remedy,
            );
        }
        if topic.has_read_only_objects {
            add(
                HealthLevel::Ok,
                format!(
                    "Topic {name} was restored, and does not delete the objects that it was restored from."
                ),
                format!(
                    "Once their cluster is gone for good, run `ottla tier adopt {}`.",
                    argument(name)
                ),
            );
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use protocol::grpc::v1::{TierConflict, TierUsage, TieredTopicStatus, TieringBroker};

    use super::*;

    #[test]
    fn the_advice_for_a_conflict_says_whose_records_each_claim_keeps() {
        let tiering = DescribeTieringResponse {
            conflicts: vec![TierConflict::default()],
            ..DescribeTieringResponse::default()
        };
        let advice = &problems(&tiering)[0].advice;
        assert!(advice.contains("`ottla tier claim --discard-uploads`, which keeps this cluster's records"));
        assert!(advice.contains("`ottla tier claim`, which keeps the other's uploads"));
    }

    #[test]
    fn an_outage_is_reported_once_and_a_brief_failure_not_at_all() {
        let outage = "cannot write s3://b/k: refused. Check the store";
        let topic = |name: &str, overdue_ms, error: String| TieredTopicStatus {
            name: name.to_owned(),
            usage: Some(TierUsage {
                overdue_ms,
                error,
                ..TierUsage::default()
            }),
            ..TieredTopicStatus::default()
        };
        let tiering = DescribeTieringResponse {
            brokers: vec![TieringBroker {
                broker_id: 2,
                error: outage.to_owned(),
                ..TieringBroker::default()
            }],
            topics: vec![
                topic("affected", 600_000, format!("partition 0: {outage}")),
                topic("brief", 5_000, "partition 0: timeout".to_owned()),
                topic(
                    "hanging",
                    120_000,
                    "partition 1: a transaction is open. Abort it".to_owned(),
                ),
            ],
            ..DescribeTieringResponse::default()
        };
        let found: Vec<_> = problems(&tiering)
            .into_iter()
            .map(|found| format!("{} {}", found.sentence, found.advice))
            .collect();
        assert_eq!(
            found,
            [
                "Broker 2 cannot use the object store: cannot write s3://b/k: refused. Check the store.",
                "The tiering of topic hanging is 2 min overdue: partition 1: a transaction is open. Abort it.",
            ]
        );
    }
}
