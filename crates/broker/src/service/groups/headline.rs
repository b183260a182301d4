//! A group's condition in a few words, and the diagnosis of a paused group.

use coordinator::group::COPY_GROUP_PREFIX;
use metadata::configs::PausedTopics;
use protocol::grpc::v1::{LagCause, LagDiagnosis, LagHeadline};

use crate::monitoring::group_lag::MIN_ALLOWED_WAIT;

/// Explains lag that an operator has caused. A pause is the cause, unless a topic that is not paused has a fault.
pub(super) fn explain_intended_lag(
    measured: Option<LagDiagnosis>,
    group: &str,
    pause: Option<&PausedTopics>,
    visible: impl Fn(&str) -> bool,
) -> Option<LagDiagnosis> {
    if group.starts_with(COPY_GROUP_PREFIX) {
        return Some(LagDiagnosis {
            status: "copy progress".to_owned(),
            explanation:
                "The group stores how far `ottla topics copy` has come. Its lag is what has not been copied."
                    .to_owned(),
            ..LagDiagnosis::default()
        });
    }
    let Some(pause) = pause else {
        return measured;
    };
    let is_elsewhere = |found: &LagDiagnosis| {
        !found.title.is_empty() && !found.topic.is_empty() && !pause.contains(&found.topic)
    };
    let what = match pause {
        PausedTopics::All => "The group is paused, so its members get no partitions.".to_owned(),
        PausedTopics::Named(topics) if topics.iter().all(|topic| visible(topic)) => {
            let topics = Vec::from_iter(topics.iter().map(String::as_str)).join(", ");
            format!("The group is paused in {topics}, so its members get no partitions there.")
        }
        PausedTopics::Named(_) => "The group is paused in some of its topics.".to_owned(),
    };
    Some(match measured.filter(is_elsewhere) {
        Some(found) => LagDiagnosis {
            explanation: format!("{} {what}", found.explanation),
            ..found
        },
        None => LagDiagnosis {
            cause: LagCause::Paused.into(),
            title: "paused".to_owned(),
            explanation: what,
            next_step: format!("`ottla groups resume {group}` lets it continue."),
            ..LagDiagnosis::default()
        },
    })
}

/// `seconds` is the age of the oldest unread record, if the group has been measured.
pub(super) fn headline(diagnosis: Option<&LagDiagnosis>, seconds: Option<f64>) -> LagHeadline {
    let (text, needs_attention, keeps_up) = match (diagnosis, seconds) {
        (Some(found), _) if !found.status.is_empty() => (found.status.as_str(), false, false),
        (Some(found), _) if !found.title.is_empty() => {
            (found.title.as_str(), found.cause() != LagCause::Paused, false)
        }
        (_, None) => ("not measured", false, false),
        (Some(_), Some(seconds)) if seconds > MIN_ALLOWED_WAIT.as_secs_f64() => ("behind", false, false),
        _ => ("keeping up", false, true),
    };
    LagHeadline {
        text: text.to_owned(),
        needs_attention,
        keeps_up,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_explains_the_lag_of_its_own_topics_only() {
        let stuck = |topic: &str| LagDiagnosis {
            title: "stuck partition".to_owned(),
            topic: topic.to_owned(),
            ..LagDiagnosis::default()
        };
        let pause = PausedTopics::from_items(["orders"]);
        let texts = [None, Some(stuck("orders")), Some(stuck("invoices"))].map(|measured| {
            headline(
                explain_intended_lag(measured, "g", pause.as_ref(), |_| true).as_ref(),
                Some(0.0),
            )
            .text
        });
        assert_eq!(texts, ["paused", "paused", "stuck partition"]);
        let hidden = explain_intended_lag(None, "g", pause.as_ref(), |_| false).expect("a diagnosis");
        assert!(!hidden.explanation.contains("orders"));
        assert!(!headline(None, None).keeps_up && headline(None, Some(3.0)).keeps_up);
    }
}
