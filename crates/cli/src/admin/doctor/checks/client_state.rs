//! Checks whether the state that clients can grow threatens a broker's memory. No count is a problem by itself.

use protocol::grpc::v1::ClientState;

use super::names::{NodeRole, capitalized};
use crate::admin::doctor::observation::CollectedClusterDiagnostics;
use crate::admin::doctor::report::{CheckKind, DoctorReport, Finding, FindingSeverity};
use crate::admin::units;

const PRODUCER_ADVICE: &str = "Let applications reuse their producers. To forget idle ones sooner, run `ottla configs alter \
    --cluster --set producer.id.expiration.ms=3600000`, with a value above every producer's delivery.timeout.ms.";
const TRANSACTION_ADVICE: &str = "Let applications reuse their transactional ids, which `ottla transactions list` shows. To \
    forget unused ones sooner, lower transactional.id.expiration.ms and restart the brokers.";
const GROUP_ADVICE: &str = "Let applications reuse their group ids. Find unused groups with `ottla groups list`, and remove \
    them with `ottla groups delete GROUP`.";

pub(super) fn check(cluster: &CollectedClusterDiagnostics, report: &mut DoctorReport) {
    for (id, diagnosis) in cluster.diagnosed() {
        let state = diagnosis.client_state.as_ref();
        report
            .findings
            .extend(state.and_then(|state| finding(NodeRole::Broker(id), state)));
    }
}

fn finding(node: NodeRole, state: &ClientState) -> Option<Finding> {
    // Each count has a rough size per entry, in bytes.
    let kinds = [
        (state.producers, 250, "producer entries", PRODUCER_ADVICE),
        (
            state.transactional_ids,
            400,
            "transactional ids",
            TRANSACTION_ADVICE,
        ),
        (state.groups, 1500, "groups", GROUP_ADVICE),
        (state.offsets, 80, "committed offsets", GROUP_ADVICE),
    ]
    .map(|(count, size, name, advice)| (count.saturating_mul(size), count, name, advice));
    let bytes = kinds.iter().map(|kind| kind.0).fold(0, u64::saturating_add);
    let level = match bytes.saturating_mul(100).checked_div(state.memory_limit_bytes)? {
        0..25 => return None,
        25..50 => FindingSeverity::Note,
        _ => FindingSeverity::Warning,
    };
    let (_, count, name, advice) = kinds.into_iter().max()?;
    let topic = state
        .topic_with_most_producers
        .as_ref()
        .filter(|_| advice == PRODUCER_ADVICE);
    Some(Finding {
        level,
        check: CheckKind::ClientState,
        subject: node.to_string(),
        problem: format!(
            "{} needs about {} of its {} of memory for client state, above all for {} {name}{}.",
            capitalized(node),
            units::bytes(bytes),
            units::bytes(state.memory_limit_bytes),
            units::count(count),
            topic.map_or_else(String::new, |topic| format!("; topic {topic} has the most")),
        ),
        next_step: format!("{advice} If all are in use, add memory or brokers."),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_state_is_judged_by_its_share_of_the_memory() {
        let found = |producers, offsets, gibibytes: u64| {
            let state = ClientState {
                producers,
                offsets,
                memory_limit_bytes: gibibytes << 30,
                ..ClientState::default()
            };
            finding(NodeRole::Broker(protocol::BrokerId(1)), &state)
        };
        assert_eq!(found(3_000_000, 1_000_000, 16), None);
        assert_eq!(found(3_000_000, 0, 0), None, "the limit is unknown");
        let producers = found(3_000_000, 1_000_000, 1).unwrap();
        assert_eq!(producers.level, FindingSeverity::Warning);
        assert!(producers.next_step.starts_with(PRODUCER_ADVICE));
        let offsets = found(10, 4_000_000, 1).unwrap();
        assert_eq!(offsets.level, FindingSeverity::Note);
        assert!(offsets.next_step.starts_with(GROUP_ADVICE));
    }
}
