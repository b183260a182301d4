//! The report that the operator reads before confirming a recovery.

use std::collections::BTreeSet;

use controller::quorum_recovery::selection::MetadataSourceNode;
use controller::quorum_recovery::{MetadataFoundOnNodes, QuorumRecoveryPlan};
use metadata::{ClusterImage, MetadataLogPosition};
use protocol::BrokerId;

/// One line for each node, with its metadata position or the fact that it did not respond.
pub(super) fn nodes(survey: &MetadataFoundOnNodes, plan: Option<&QuorumRecoveryPlan>) -> String {
    let describe = |image: Option<&ClusterImage>, source| {
        let Some((image, at)) = image.and_then(|image| Some((image, MetadataLogPosition::of(image)?))) else {
            return "no metadata".to_owned();
        };
        let note = match plan {
            Some(plan) if plan.base.source == source => "; the cluster continues with this",
            Some(plan) if !plan.base.image.continues(image) => {
                "; it differs from the chosen metadata, and is not used"
            }
            _ => "",
        };
        let topics = image.topics.len();
        format!(
            "metadata up to offset {} of epoch {}, topics: {topics}{note}",
            at.offset, at.epoch
        )
    };
    let mut lines = Vec::new();
    let logs = survey.controller_metadata();
    for log in &logs {
        let has = describe(Some(&log.image), MetadataSourceNode::Controller(log.id));
        lines.push(format!("controller {}: {has}", log.id));
    }
    let others: BTreeSet<BrokerId> = survey.controllers.iter().map(|(id, _)| *id).collect();
    for id in others
        .into_iter()
        .filter(|id| logs.iter().all(|log| log.id != *id))
    {
        lines.push(match survey.running.get(&id) {
            Some(_) => format!("controller {id}: is running but does not serve its metadata"),
            None => format!("controller {id}: does not respond, or has no metadata log"),
        });
    }
    for (&id, report) in &survey.brokers {
        lines.push(match &report.metadata {
            Ok(applied) => {
                let from = if applied.is_running {
                    ""
                } else {
                    " (read from disk)"
                };
                format!(
                    "broker {id}{from}: {}",
                    describe(applied.image.as_deref(), MetadataSourceNode::Broker(id))
                )
            }
            Err(why) => format!(
                "broker {id}: does not respond at {} ({})",
                report.address,
                why.escape_debug()
            ),
        });
    }
    for (address, why) in &survey.silent_addresses {
        lines.push(format!("{address}: does not respond ({})", why.escape_debug()));
    }
    lines.iter().flat_map(|line| ["  ", line, "\n"]).collect()
}

/// Describes the effects of the recovery and the possible data loss.
pub(super) fn consequences(
    own: BrokerId,
    survey: &MetadataFoundOnNodes,
    plan: &QuorumRecoveryPlan,
) -> String {
    let mut lines = vec![format!(
        "Controller {own} becomes the only voter. Metadata changes that are on none of the nodes above will be lost. \
         The other controllers lose their votes. Brokers keep their data."
    )];
    lines.extend(silent_brokers(survey));
    if !plan.excluded.is_empty() {
        lines.push(format!(
            "The new quorum lacks metadata that was applied by {}. Such a broker rejects the new quorum and stays not ready; its log \
             says what to do next.",
            brokers(plan.excluded.iter())
        ));
    }
    lines.join("\n")
}

fn silent_brokers(survey: &MetadataFoundOnNodes) -> Option<String> {
    let silent = survey
        .brokers
        .iter()
        .filter(|(_, report)| report.metadata.is_err());
    let silent: Vec<&BrokerId> = silent.map(|(id, _)| id).collect();
    if silent.is_empty() {
        return None;
    }
    let mut text = format!(
        "No response from {}. A broker that does not respond may have newer metadata, and acknowledged records that \
         depend on it. If it can be started, start it and run the command again.",
        brokers(silent.iter().copied())
    );
    if silent.len() * 2 >= survey.brokers.len() {
        text.push_str(" These are at least half of the brokers: make sure that nobody else has recovered this cluster with them.");
    }
    Some(text)
}

fn brokers<'a>(ids: impl Iterator<Item = &'a BrokerId>) -> String {
    ids.map(|id| format!("broker {id}"))
        .collect::<Vec<_>>()
        .join(", ")
}

#[cfg(test)]
mod tests {
    use controller::quorum_recovery::{BrokerAppliedMetadata, BrokerMetadataQueryResult};

    use super::*;

    #[test]
    fn every_unresponsive_node_is_listed() {
        let report = |metadata| BrokerMetadataQueryResult {
            address: "host:1".to_owned(),
            metadata,
        };
        let survey = MetadataFoundOnNodes {
            brokers: [
                (BrokerId(1), report(Ok(BrokerAppliedMetadata::default()))),
                (BrokerId(2), report(Err("refused".to_owned()))),
                (BrokerId(3), report(Err("timed out".to_owned()))),
            ]
            .into(),
            controllers: [(BrokerId(101), "host:2".to_owned())].into(),
            ..MetadataFoundOnNodes::default()
        };
        let listed = nodes(&survey, None);
        for part in [
            "controller 101: does not respond",
            "broker 2: does not respond at host:1 (refused)",
        ] {
            assert!(listed.contains(part), "{part}: {listed}");
        }
        let warning = silent_brokers(&survey).expect("two are silent");
        assert!(
            warning.contains("broker 2, broker 3") && warning.contains("at least half"),
            "{warning}"
        );
    }
}
