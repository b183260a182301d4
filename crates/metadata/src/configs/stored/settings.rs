//! The list of the stored settings, and which of two values keeps more data.

use std::collections::BTreeSet;

use super::files::Lines;
use crate::configs::def::{BrokerSynonym, list_items};
use crate::configs::node_keys::{self, node_default};
use crate::configs::topic_deletion::NEW_CLUSTER_PERIOD_MS;
use crate::configs::topic_keys;
use crate::{ClusterImage, ConfigResource};

/// The prefix of the cluster-wide internal keys that hold the stored values.
pub(super) const STORED_PREFIX: &str = "ottla.stored.";

/// The nodes whose files give a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadBy {
    /// The registered brokers.
    Brokers,
    /// The voters of the controller quorum.
    Controllers,
}

impl ReadBy {
    /// The nodes' name in messages.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Brokers => "broker",
            Self::Controllers => "controller",
        }
    }
}

/// Which value of a setting keeps or protects more.
#[derive(Clone, Copy, Debug)]
enum Safer {
    /// The larger number. A negative one means no limit.
    Longer,
    /// The smaller number. Without a value, there is no limit.
    Shorter,
    /// The larger number. A file without one, or with −1, ranks just above this number, because the cluster then chooses.
    LargerOrUnset(i64),
    /// This word. Where there is no default, a file without the key ranks between this word and the other.
    Word(&'static str),
    /// The policies that both values have.
    CommonPolicies,
    /// Any value, instead of none.
    Present,
    /// The principals that either value has. A node's own file limits them again, so nobody gains or loses a right.
    AllPrincipals,
}

/// A setting whose value the metadata stores.
#[derive(Debug)]
pub(super) struct StoredSetting {
    /// The node keys that give the value, in order of precedence. The first names the setting.
    pub(super) keys: &'static [BrokerSynonym],
    pub(super) read_by: ReadBy,
    safer: Safer,
}

const fn of_brokers(keys: &'static [BrokerSynonym], safer: Safer) -> StoredSetting {
    StoredSetting {
        keys,
        read_by: ReadBy::Brokers,
        safer,
    }
}

const fn of_controllers(keys: &'static [BrokerSynonym], safer: Safer) -> StoredSetting {
    StoredSetting {
        keys,
        read_by: ReadBy::Controllers,
        safer,
    }
}

pub(super) const SETTINGS: &[StoredSetting] = &[
    of_brokers(topic_keys::RETENTION_MS.def.synonyms, Safer::Longer),
    of_brokers(topic_keys::RETENTION_BYTES.def.synonyms, Safer::Longer),
    of_brokers(topic_keys::CLEANUP_POLICY.def.synonyms, Safer::CommonPolicies),
    of_brokers(topic_keys::DELETE_RETENTION_MS.def.synonyms, Safer::Longer),
    of_brokers(topic_keys::MIN_COMPACTION_LAG_MS.def.synonyms, Safer::Longer),
    of_brokers(topic_keys::MAX_COMPACTION_LAG_MS.def.synonyms, Safer::Longer),
    of_brokers(
        topic_keys::MESSAGE_TIMESTAMP_TYPE.def.synonyms,
        Safer::Word("LogAppendTime"),
    ),
    of_brokers(topic_keys::FLUSH_MESSAGES.def.synonyms, Safer::Shorter),
    of_brokers(topic_keys::FLUSH_MS.def.synonyms, Safer::Shorter),
    of_brokers(node_keys::LOG_CLEANER_ENABLE.as_synonyms, Safer::Word("false")),
    of_brokers(node_keys::OFFSETS_RETENTION_MINUTES.as_synonyms, Safer::Longer),
    of_brokers(node_keys::PRODUCER_ID_EXPIRATION_MS.as_synonyms, Safer::Longer),
    of_brokers(
        node_keys::TRANSACTIONAL_ID_EXPIRATION_MS.as_synonyms,
        Safer::Longer,
    ),
    of_brokers(
        node_keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE.as_synonyms,
        Safer::Word("true"),
    ),
    of_brokers(node_keys::OTTLA_TIER_DELETE_DELAY_MS.as_synonyms, Safer::Longer),
    of_brokers(
        node_keys::OTTLA_TIER_REBOOT_DELETE_DELAY_MS.as_synonyms,
        Safer::Longer,
    ),
    of_brokers(
        node_keys::OTTLA_TIER_OWNERSHIP_STRICT.as_synonyms,
        Safer::Word("true"),
    ),
    of_controllers(
        node_keys::DEFAULT_REPLICATION_FACTOR.as_synonyms,
        Safer::LargerOrUnset(2),
    ),
    // Brokers read this key too, for the topics that they create automatically.
    of_brokers(
        node_keys::DEFAULT_REPLICATION_FACTOR.as_synonyms,
        Safer::LargerOrUnset(2),
    ),
    of_controllers(
        node_keys::MIN_INSYNC_REPLICAS.as_synonyms,
        Safer::LargerOrUnset(1),
    ),
    of_controllers(
        node_keys::UNCLEAN_LEADER_ELECTION_ENABLE.as_synonyms,
        Safer::Word("false"),
    ),
    of_controllers(node_keys::DELETE_TOPIC_ENABLE.as_synonyms, Safer::Word("false")),
    of_controllers(
        node_keys::OTTLA_INTERNAL_TOPIC_DELETION_ENABLE.as_synonyms,
        Safer::Word("false"),
    ),
    of_controllers(
        node_keys::OTTLA_TOPIC_UNDELETE_MS.as_synonyms,
        Safer::LargerOrUnset(NEW_CLUSTER_PERIOD_MS),
    ),
    // Brokers and controllers both authorize requests, and their files may differ on purpose.
    of_brokers(node_keys::AUTHORIZER_CLASS_NAME.as_synonyms, Safer::Present),
    of_controllers(node_keys::AUTHORIZER_CLASS_NAME.as_synonyms, Safer::Present),
    of_brokers(
        node_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.as_synonyms,
        Safer::Word("false"),
    ),
    of_controllers(
        node_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.as_synonyms,
        Safer::Word("false"),
    ),
    of_brokers(node_keys::SUPER_USERS.as_synonyms, Safer::AllPrincipals),
    of_controllers(node_keys::SUPER_USERS.as_synonyms, Safer::AllPrincipals),
];

const POLICIES: [&str; 2] = ["compact", "delete"];

impl StoredSetting {
    pub(super) fn of_key(key: &str) -> Option<&'static Self> {
        SETTINGS.iter().find(|setting| setting.has_key(key))
    }

    /// The setting that these nodes' files give with `key`.
    pub(super) fn of_nodes(key: &str, read_by: ReadBy) -> Option<&'static Self> {
        let mut settings = SETTINGS.iter();
        settings.find(|setting| setting.read_by == read_by && setting.has_key(key))
    }

    /// Whether this is one of the authorizer's keys, which [`super::access`] applies.
    pub(super) fn is_for_access(&self) -> bool {
        super::access::KEYS.contains(&self.name())
    }

    pub(super) fn name(&self) -> &'static str {
        self.keys[0].key
    }

    fn has_key(&self, key: &str) -> bool {
        self.keys.iter().any(|synonym| synonym.key == key)
    }

    /// The internal key that holds the stored value. Of two settings with one name, the second's key names its nodes.
    pub(super) fn stored_key(&self) -> String {
        if Self::of_key(self.name()).is_some_and(|first| first.read_by != self.read_by) {
            [STORED_PREFIX, self.read_by.noun(), ".", self.name()].concat()
        } else {
            [STORED_PREFIX, self.name()].concat()
        }
    }

    /// The stored lines. They are empty if the files leave the setting at its default.
    pub(super) fn stored<'a>(&self, image: &'a ClusterImage) -> Option<&'a str> {
        image.config(&ConfigResource::ClusterDefault, &self.stored_key())
    }

    /// Whether nodes use the stored value. Until all of them enforce ACLs, each authorizer has its own file's settings.
    pub(super) fn applies(&self, image: &ClusterImage) -> bool {
        !self.is_for_access() || super::access::enforces_acls(image, self.read_by)
    }

    /// Whether a value that was set at runtime makes the files irrelevant.
    pub(super) fn is_overridden(&self, image: &ClusterImage) -> bool {
        let value = |key| image.config(&ConfigResource::ClusterDefault, key);
        value(self.name()).is_some_and(|set| {
            self.name() != node_keys::MIN_INSYNC_REPLICAS.name || value(super::MIN_ISR_FROM_FILE) != Some(set)
        })
    }

    /// The lines of a file that give this setting.
    pub(super) fn lines_in(&self, file: Lines<'_>) -> String {
        Lines::join(file.entries().filter(|(key, _)| self.has_key(key)))
    }

    /// Whether two files give the same value, perhaps in different units or by leaving the key at its default.
    pub(super) fn is_same(&self, a: Lines<'_>, b: Lines<'_>) -> bool {
        match self.safer {
            Safer::AllPrincipals => a.principals(self.name()).eq(b.principals(self.name())),
            _ => self.rank(a) == self.rank(b),
        }
    }

    /// The lines with which nothing is deleted that either file keeps. Of two equal values, it is the first.
    pub(super) fn safer(&self, a: Lines<'_>, b: Lines<'_>) -> String {
        if matches!(self.safer, Safer::CommonPolicies) && !self.is_same(a, b) {
            let in_both = |policy: &&str| self.has_policy(a, policy) && self.has_policy(b, policy);
            let common: Vec<_> = POLICIES.into_iter().filter(in_both).collect();
            return Lines::join([(self.name(), common.join(",").as_str())]);
        }
        if matches!(self.safer, Safer::AllPrincipals) && !self.is_same(a, b) {
            let all: BTreeSet<_> = a
                .principals(self.name())
                .chain(b.principals(self.name()))
                .collect();
            return Lines::join([(self.name(), Vec::from_iter(all).join(";").as_str())]);
        }
        self.lines_in(if self.rank(b) > self.rank(a) { b } else { a })
    }

    /// The value that a file sets, in the unit of the first key.
    fn set_in(&self, file: Lines<'_>) -> Option<String> {
        let mut keys = self.keys.iter();
        keys.find_map(|synonym| Some(synonym.convert(file.value(synonym.key)?)))
    }

    /// The value that applies with a file, in the unit of the first key.
    fn value_in(&self, file: Lines<'_>) -> Option<String> {
        let mut keys = self.keys.iter();
        let default = || keys.find_map(|synonym| Some(synonym.convert(node_default(synonym.key)?)));
        self.set_in(file).or_else(default)
    }

    fn has_policy(&self, file: Lines<'_>, policy: &str) -> bool {
        list_items(&self.value_in(file).unwrap_or_default()).contains(&policy)
    }

    /// A number that is equal for equal values. Except for cleanup policies, it is higher for the safer one.
    fn rank(&self, file: Lines<'_>) -> i128 {
        let number = |value: Option<String>| value?.parse::<i64>().ok().filter(|number| *number >= 0);
        match self.safer {
            Safer::Longer => number(self.value_in(file)).unwrap_or(i64::MAX).into(),
            Safer::Shorter => -i128::from(number(self.value_in(file)).unwrap_or(i64::MAX)),
            Safer::LargerOrUnset(unset) => number(self.set_in(file))
                .map_or_else(|| 2 * i128::from(unset) + 1, |number| 2 * i128::from(number)),
            Safer::Word(word) => {
                let value = self.value_in(file);
                value.map_or(1, |value| 2 * i128::from(value.eq_ignore_ascii_case(word)))
            }
            Safer::Present | Safer::AllPrincipals => self.set_in(file).is_some().into(),
            Safer::CommonPolicies => {
                let policies = POLICIES.iter();
                policies.fold(0, |bits, policy| {
                    2 * bits + i128::from(self.has_policy(file, policy))
                })
            }
        }
    }
}
