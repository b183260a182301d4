//! Formats node names and lists of nodes for the doctor's findings.

use std::fmt;

use protocol::BrokerId;

use crate::admin::doctor::observation::CollectedClusterDiagnostics;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NodeRole {
    Broker(BrokerId),
    Controller(BrokerId),
}

impl NodeRole {
    /// The role of the process with this `node.id`. A process with both roles is called a broker.
    pub(super) fn of(cluster: &CollectedClusterDiagnostics, id: BrokerId) -> Self {
        if cluster.diagnoses.contains_key(&id) {
            Self::Broker(id)
        } else {
            Self::Controller(id)
        }
    }
}

impl fmt::Display for NodeRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Broker(id) => write!(f, "broker {id}"),
            Self::Controller(id) if id.get() < 0 => write!(f, "a controller"),
            Self::Controller(id) => write!(f, "controller {id}"),
        }
    }
}

/// Joins items as `a`, `a and b` or `a, b and c`.
pub(super) fn listed(items: impl IntoIterator<Item = impl ToString>) -> String {
    let mut items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    let last = items.pop().unwrap_or_default();
    if items.is_empty() {
        last
    } else {
        format!("{} and {last}", items.join(", "))
    }
}

/// Formats broker ids as `broker 1` or `brokers 1 and 2`.
pub(super) fn brokers(ids: &[impl fmt::Display]) -> String {
    let noun = if ids.len() == 1 { "broker" } else { "brokers" };
    format!("{noun} {}", listed(ids))
}

/// Converts the first letter to upper case.
pub(super) fn capitalized(name: impl ToString) -> String {
    let mut name = name.to_string();
    if let Some(first) = name.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    name
}
