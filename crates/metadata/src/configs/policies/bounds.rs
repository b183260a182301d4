//! Compares a topic's effective values, and a policy's own defaults, with the policy's bounds.

use std::collections::BTreeSet;

use protocol::TopicName;

use super::keys::{PolicyKey, Rule, Subject};
use super::{TOTAL_PARTITIONS_KEY, TopicPolicy};
use crate::configs::resolve::topic_values;
use crate::configs::spelling::described_spelling;
use crate::configs::topic_keys::{
    CLEANUP_POLICY, LOCAL_RETENTION_BYTES, LOCAL_RETENTION_MS, MIN_INSYNC_REPLICAS, REMOTE_STORAGE_ENABLE,
    RETENTION_BYTES, RETENTION_MS,
};
use crate::configs::topic_settings::default_min_insync_replicas;
use crate::configs::{ConfigDef, ConfigError, ConfigType, NodeDefaults, list_items};
use crate::{ClusterImage, Topic};

/// A topic's numbers of partitions and replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicShape {
    /// The number of partitions.
    pub partitions: usize,
    /// The numbers of replicas that its partitions have or are moving to.
    pub replication_factors: BTreeSet<usize>,
}

impl TopicShape {
    /// The shape of an existing topic.
    pub fn of(topic: &Topic) -> Self {
        let partitions = topic.partitions.values();
        Self {
            partitions: topic.partitions.len(),
            replication_factors: partitions.map(|partition| partition.target().len()).collect(),
        }
    }

    /// The shape of a topic whose partitions all have the same number of replicas.
    pub fn uniform(partitions: usize, replication_factor: usize) -> Self {
        Self {
            partitions,
            replication_factors: [replication_factor].into(),
        }
    }
}

/// How far a value is outside a bound.
#[derive(Clone, Debug, PartialEq)]
enum Excess {
    /// The value, negated for a minimum, so that a larger number is always worse.
    Amount(f64),
    /// The values that are not allowed.
    Values(BTreeSet<String>),
}

/// A value that is outside one of a policy's bounds.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    /// The policy's key.
    pub key: String,
    /// The prefix, the key, the bound, the value and what to change.
    pub message: String,
    excess: Excess,
}

impl Violation {
    /// Whether this violation is of the same bound as `later`, and at least as bad.
    pub(super) fn covers(&self, later: &Self) -> bool {
        self.key == later.key
            && match (&self.excess, &later.excess) {
                (Excess::Amount(earlier), Excess::Amount(later)) => earlier >= later,
                (Excess::Values(earlier), Excess::Values(later)) => earlier.is_superset(later),
                _ => false,
            }
    }
}

impl PolicyKey {
    /// How far `value` is outside the key's `bound`, if it is.
    fn excess(self, bound: &str, value: &str) -> Option<Excess> {
        let (limit, amount) = (self.subject.amount(bound), self.subject.amount(value));
        match (self.rule, self.subject) {
            (Rule::Min, _) => (amount < limit).then_some(Excess::Amount(-amount)),
            (Rule::Max, _) => (amount > limit).then_some(Excess::Amount(amount)),
            (Rule::Allowed, Subject::Setting(def)) => {
                let value = described_spelling(def.name, def.kind, value);
                let items = match def.kind {
                    // An empty value turns a feature off, except that an empty `cleanup.policy` keeps every record.
                    _ if value.is_empty() && def.default == Some("") => Vec::new(),
                    ConfigType::List if !value.is_empty() => list_items(&value),
                    _ => vec![value.as_str()],
                };
                let allowed = list_items(bound);
                let others = items.into_iter().filter(|item| !allowed.contains(item));
                let others: BTreeSet<_> = others.map(str::to_owned).collect();
                (!others.is_empty()).then_some(Excess::Values(others))
            }
            (Rule::Allowed | Rule::Default, _) => None,
        }
    }

    fn shown(self, value: &str) -> String {
        match value.trim() {
            "" => "empty".to_owned(),
            value if self.subject.amount(value).is_infinite() => format!("{value} (unlimited)"),
            value => human_units::setting::annotated(self.subject.name(), &format!("{value:.200}")),
        }
    }
}

/// The effective values of a topic, as the partitions with one replication factor have them.
pub(super) struct EffectiveValues<'a> {
    pub(super) image: &'a ClusterImage,
    pub(super) node: &'a NodeDefaults,
    pub(super) topic: &'a TopicName,
    pub(super) partitions: usize,
    pub(super) replication_factor: usize,
}

/// A value, and the other setting that decides it in place of its own key, if there is one.
type ExplainedValue = (String, Option<&'static str>);

impl EffectiveValues<'_> {
    fn configured(&self, def: &'static ConfigDef) -> String {
        let found = topic_values(self.image, self.topic, def, self.node).next();
        found.map_or_default(|found| found.value.trim().to_owned())
    }

    /// Returns `None` if the subject has no bearing on this topic.
    fn of(&self, subject: Subject) -> Option<ExplainedValue> {
        let def = match subject {
            Subject::TotalPartitions => return None,
            Subject::Partitions => return Some((self.partitions.to_string(), None)),
            Subject::ReplicationFactor => return Some((self.replication_factor.to_string(), None)),
            Subject::Setting(def) => def,
        };
        if def.name == MIN_INSYNC_REPLICAS.name {
            let value = default_min_insync_replicas(self.image, self.topic, self.replication_factor);
            let is_capped = self.configured(def).parse().is_ok_and(|set: usize| set > value);
            return Some((
                value.to_string(),
                is_capped.then_some("the replication factor limits it"),
            ));
        }
        let retentions = [
            [RETENTION_MS.def, LOCAL_RETENTION_MS.def],
            [RETENTION_BYTES.def, LOCAL_RETENTION_BYTES.def],
        ];
        let mut retentions = retentions.into_iter();
        match retentions.find(|pair| pair.iter().any(|key| key.name == def.name)) {
            Some([total, _]) => self.retention(def, total),
            None => Some((self.configured(def), None)),
        }
    }

    /// The effective value of a retention key. `total` is the key itself, or the one that a local retention follows.
    fn retention(&self, def: &'static ConfigDef, total: &'static ConfigDef) -> Option<ExplainedValue> {
        let cleanup = self.configured(CLEANUP_POLICY.def);
        let cleanup = list_items(&cleanup);
        if !cleanup.contains(&"delete") {
            let unlimited = ("-1".to_owned(), Some("cleanup.policy is empty"));
            return cleanup.is_empty().then_some(unlimited);
        }
        let value = self.configured(def);
        let is_tiered = || {
            self.configured(REMOTE_STORAGE_ENABLE.def)
                .eq_ignore_ascii_case("true")
        };
        Some(if def.name == total.name {
            (value, None)
        } else if !is_tiered() {
            (
                self.configured(total),
                Some("the topic is not tiered, so its whole retention is local"),
            )
        } else if value.parse() == Ok(-2_i64) {
            (self.configured(total), None)
        } else {
            (value, None)
        })
    }
}

impl TopicPolicy<'_> {
    pub(super) fn violations_of(self, values: &EffectiveValues<'_>) -> Vec<Violation> {
        let bounds = self.rules().filter(|(_, key, _)| key.rule != Rule::Default);
        let violations = bounds.filter_map(|(name, key, bound)| {
            let (value, cause) = values.of(key.subject)?;
            let excess = key.excess(bound, &value)?;
            let (subject, value, bound) = (key.subject.name(), key.shown(&value), key.shown(bound));
            let ending = match (cause, key.rule) {
                (Some(cause), _) => format!("because {cause}"),
                (None, Rule::Min) => format!("so set it to at least {bound}"),
                (None, Rule::Max) => format!("so set it to at most {bound}"),
                (None, _) => "so set it to an allowed value".to_owned(),
            };
            let message = format!(
                "{name} is {bound} for the prefix {:?}, but {subject} is {value}, {ending}",
                self.prefix
            );
            Some(Violation {
                key: name.to_owned(),
                message,
                excess,
            })
        });
        violations.collect()
    }

    /// The bounds that an existing topic violates, each once. The policy must be the one that decides for the topic.
    pub fn violations(self, image: &ClusterImage, node: &NodeDefaults, topic: &Topic) -> Vec<Violation> {
        let (shape, mut found) = (TopicShape::of(topic), Vec::<Violation>::new());
        for replication_factor in shape.replication_factors {
            let mut more = self.violations_of(&EffectiveValues {
                image,
                node,
                topic: &topic.name,
                partitions: shape.partitions,
                replication_factor,
            });
            more.retain(|new| found.iter().all(|known| known.key != new.key));
            found.extend(more);
        }
        found
    }

    /// The violation of the policy's total if its topics have `existing` partitions and get `added` more.
    pub fn total_violation(self, existing: usize, added: usize) -> Option<Violation> {
        let limit: usize = self.config.get(TOTAL_PARTITIONS_KEY)?.parse().ok()?;
        let total = Some(existing + added).filter(|&total| total > limit)?;
        let verb = if added == 0 { "have" } else { "would have" };
        let noun = if total == 1 { "partition" } else { "partitions" };
        let advice = match limit.saturating_sub(existing) {
            0 => "delete topics, or ask for a higher limit".to_owned(),
            room => format!("add at most {room}, or delete topics"),
        };
        Some(Violation {
            key: TOTAL_PARTITIONS_KEY.to_owned(),
            message: format!(
                "{TOTAL_PARTITIONS_KEY} is {limit} for the prefix {:?}, but its topics {verb} {total} {noun}, so {advice}",
                self.prefix
            ),
            excess: Excess::Amount(total as f64),
        })
    }

    /// Rejects a policy whose defaults break its own bounds, or whose bounds contradict each other.
    pub fn check_consistent(self) -> Result<(), ConfigError> {
        let rules: Vec<_> = self.rules().collect();
        for &(name, key, value) in &rules {
            for &(other_name, other, bound) in &rules {
                let is_related = key.subject.name() == other.subject.name()
                    || matches!(
                        (key.subject, other.subject),
                        (Subject::Partitions, Subject::TotalPartitions)
                    );
                let must_fit = match (key.rule, other.rule) {
                    // A local retention of −2 follows the total retention, which each topic may set.
                    (Rule::Default, _) => !(value == "-2" && name.contains("local.retention.")),
                    (Rule::Min, Rule::Max) | (Rule::Allowed, Rule::Min | Rule::Max) => true,
                    _ => false,
                };
                let values = match key.rule {
                    Rule::Allowed => list_items(value),
                    _ => vec![value],
                };
                if is_related && must_fit && values.iter().any(|value| other.excess(bound, value).is_some()) {
                    return Err(ConfigError::Conflict(format!(
                        "the policy for the prefix {:?} contradicts itself: {name} is {}, but {other_name} is {}; \
                         change one of them",
                        self.prefix,
                        key.shown(value),
                        other.shown(bound)
                    )));
                }
            }
        }
        Ok(())
    }
}
