//! Collects how this cluster differs from a link's source, and describes that later without the source.
//!
//! A difference is a warning, and never changes an exit status. The metadata holds the result of the last comparison, because a
//! failover needs it when the source is lost, and after a pause or a restart.

use std::collections::BTreeMap;

use kafka_client::{ClientError, ConfigEntry, ConfigSource, Overrides, ScramUser};
use metadata::access::GROUP_ACLS_IGNORED;
use metadata::configs::{NodeDefaults, SettingValue, VisibleSettings, is_same_setting};
use metadata::state_kinds::StateKind;
use metadata::{ClusterImage, ConfigResource};
use protocol::grpc::v1::{
    MirrorDifference, MirrorDifferenceKind as Kind, MirrorDifferences, MirrorLinkSettings,
};
use security::scram::ScramMechanism;

use super::{GroupedMessages, MAX_NOTES};

/// The most bytes of names that are stored for one kind. Further names are only counted.
const MAX_NAME_BYTES: usize = 16 << 10;
/// The most characters of a message, and the most bytes of a key with its value.
const MAX_TEXT: usize = 2_000;
/// The message of the entry that counts the others of its kind.
const TOO_MANY: &str = "further differences of this kind are shown once these have ended";
/// The end of the message about one key of a topic policy.
const POLICY_NOT_COPIED: &str = " is not copied; set it with `ottla apply`";

/// A key, and the value with which a difference ends.
pub type WantedSetting<'a> = (&'a str, Option<&'a str>);

/// The result of one comparison. Subjects that share a message share an entry.
#[derive(Debug, Default)]
pub struct Differences {
    entries: BTreeMap<(Kind, String), MirrorDifference>,
    /// Earlier entries that could not be checked. A new one with the same message replaces each.
    kept: Vec<MirrorDifference>,
    /// Whether a read has failed with an error that may pass, so that the comparison should be repeated soon.
    pub needs_retry: bool,
    /// The SCRAM users that the link has seen in both clusters.
    pub shared_users: Vec<String>,
}

impl Differences {
    fn entry(&mut self, kind: Kind, message: &str) -> &mut MirrorDifference {
        let message = format!("{message:.MAX_TEXT$}");
        self.entries
            .entry((kind, message.clone()))
            .or_insert_with(|| MirrorDifference {
                kind: kind.into(),
                message,
                ..MirrorDifference::default()
            })
    }

    /// Adds a message that names its own subjects.
    pub fn note(&mut self, kind: Kind, message: &str) {
        self.entry(kind, message);
    }

    /// Adds a difference of the topic, group, user or subscription `name`. The message must tell its `wanted` setting from others.
    pub fn add(&mut self, kind: Kind, name: &str, wanted: Option<WantedSetting<'_>>, message: &str) {
        let entry = self.entry(kind, message);
        entry
            .names
            .extend((kind != Kind::Cluster).then(|| name.to_owned()));
        if let Some((key, value)) =
            wanted.filter(|(key, value)| key.len() + value.map_or(0, str::len) <= MAX_TEXT)
        {
            (entry.key, entry.value) = (key.to_owned(), value.map(str::to_owned));
        }
    }

    /// Adds the differences of another step.
    pub fn extend(&mut self, other: Self) {
        self.needs_retry |= other.needs_retry;
        self.entries.extend(other.entries);
        self.kept.extend(other.kept);
    }

    /// Keeps what the last comparison found about `kind`, because missing information does not end a difference.
    pub fn keep(&mut self, kind: Kind, last: &MirrorDifferences) {
        let of_kind = last
            .entries
            .iter()
            .filter(|entry| entry.kind() == kind && entry.message != TOO_MANY);
        self.kept.extend(of_kind.cloned());
    }

    /// Handles a failed read of the source's `what`. A source that lacks the API has nothing to compare.
    pub fn on_unread(&mut self, kind: Kind, what: &str, error: &ClientError, last: &MirrorDifferences) {
        let advice = match error {
            ClientError::UnsupportedApi { .. } => return,
            ClientError::Rejected { error, .. } if error.is_authorization_failure() => {
                "; allow the link's user Describe and DescribeConfigs on the source cluster"
            }
            _ => "",
        };
        self.needs_retry |= error.is_retriable();
        self.note(
            Kind::Unread,
            &format!("cannot compare the source's {what}: {error}{advice}"),
        );
        self.keep(kind, last);
    }

    /// Compares the settings of one of the source's brokers with this broker's.
    pub fn compare_brokers(&mut self, image: &ClusterImage, node: &NodeDefaults, source: &[ConfigEntry]) {
        let source = VisibleSettings::from_keys(|key| {
            let entry = source.iter().find(|entry| entry.name == key)?;
            Some(SettingValue {
                value: entry.value.clone(),
                is_set: entry.source != ConfigSource::Default,
            })
        });
        for found in VisibleSettings::of(image, node).differences(&source, "at the source") {
            self.add(
                Kind::Cluster,
                "",
                Some((found.key, found.value.as_deref())),
                &found.message,
            );
        }
    }

    /// Names the source's SCRAM users who cannot log in here. Passwords cannot be compared.
    pub fn compare_users(&mut self, image: &ClusterImage, source: &[ScramUser]) {
        for user in source {
            for &mechanism in user
                .mechanisms
                .iter()
                .filter(|&&it| !has_login(image, &user.name, it))
            {
                let name = mechanism.name();
                let message =
                    format!("the {name} password is not copied; set it with `ottla users set-password`");
                self.add(Kind::User, &user.name, Some((name, None)), &message);
            }
        }
    }

    /// Names the settings of one of the source's client metrics subscriptions that this cluster lacks.
    pub fn compare_subscription(&mut self, image: &ClusterImage, name: &str, source: &Overrides) {
        let resource = ConfigResource::ClientMetrics(name.to_owned());
        for (key, value) in source {
            if !is_same_setting(image.config(&resource, key), Some(value)) {
                let message = format!("{key}={value} is not copied; set it with `ottla client-metrics set`");
                self.add(Kind::ClientMetrics, name, Some((key, Some(value))), &message);
            }
        }
    }

    /// Names the keys of the source's topic policies that this cluster lacks, or that have other values here.
    pub fn compare_policies(&mut self, image: &ClusterImage, source: &BTreeMap<String, Overrides>) {
        for (prefix, config) in source {
            let resource = ConfigResource::TopicPolicy(prefix.clone());
            for (key, value) in config {
                if !is_same_setting(image.config(&resource, key), Some(value)) {
                    let message = format!("{key}={value}{POLICY_NOT_COPIED}");
                    self.add(Kind::TopicPolicy, prefix, Some((key, Some(value))), &message);
                }
            }
        }
    }

    /// The form that the metadata holds. Its size is bounded, and no kind crowds out another.
    pub fn into_stored(mut self) -> MirrorDifferences {
        for entry in self.kept {
            self.entries
                .entry((entry.kind(), entry.message.clone()))
                .or_insert(entry);
        }
        let all: Vec<_> = self.entries.into_values().collect();
        let mut entries = Vec::new();
        for of_kind in all.chunk_by(|a, b| a.kind == b.kind) {
            let shown = &of_kind[..of_kind.len().min(MAX_NOTES)];
            for entry in shown {
                let (mut entry, mut bytes) = (entry.clone(), 0);
                let count = entry.names.len();
                entry.names.retain(|name| {
                    bytes += name.len();
                    bytes <= MAX_NAME_BYTES / shown.len()
                });
                entry.unnamed += (count - entry.names.len()) as u32;
                entries.push(entry);
            }
            entries.extend((of_kind.len() > MAX_NOTES).then(|| MirrorDifference {
                kind: of_kind[0].kind,
                message: TOO_MANY.to_owned(),
                unnamed: (of_kind.len() - MAX_NOTES) as u32,
                ..MirrorDifference::default()
            }));
        }
        MirrorDifferences {
            entries,
            shared_users: self.shared_users,
        }
    }
}

fn has_login(image: &ClusterImage, user: &str, mechanism: ScramMechanism) -> bool {
    image
        .scram_credentials
        .contains_key(&(user.to_owned(), mechanism))
}

/// Whether the operator has ended a difference since the comparison.
fn has_ended(image: &ClusterImage, entry: &MirrorDifference, name: &str) -> bool {
    let resource = match entry.kind() {
        Kind::Topic => match image.topic(name) {
            Some(topic) => ConfigResource::Topic(topic.name.clone()),
            None => return true,
        },
        Kind::Group => ConfigResource::Group(name.to_owned()),
        Kind::ClientMetrics => ConfigResource::ClientMetrics(name.to_owned()),
        Kind::TopicPolicy => ConfigResource::TopicPolicy(name.to_owned()),
        Kind::User => {
            let mut mechanisms = ScramMechanism::ALL.into_iter();
            return mechanisms.any(|it| it.name() == entry.key && has_login(image, name, it));
        }
        Kind::Unread | Kind::Access | Kind::Cluster => return false,
    };
    !entry.key.is_empty() && is_same_setting(image.config(&resource, &entry.key), entry.value.as_deref())
}

fn subject(kind: Kind, name: &str) -> String {
    match kind {
        Kind::Topic => format!("topic {name}"),
        Kind::Group => format!("group {name:?}"),
        Kind::User => format!("user {name:?}"),
        Kind::ClientMetrics => format!("client metrics subscription {name:?}"),
        Kind::TopicPolicy => format!("topic policy {name:?}"),
        Kind::Unread | Kind::Access | Kind::Cluster => name.to_owned(),
    }
}

/// The warnings about the differences that still exist. A link that `is_complete` compares nothing any more, so it shows only
/// those whose end it can see in this cluster.
pub fn describe_differences(
    image: &ClusterImage,
    node: &NodeDefaults,
    differences: &MirrorDifferences,
    is_complete: bool,
) -> Vec<String> {
    let (own, mut lines) = (VisibleSettings::of(image, node), Vec::new());
    // Each key is stored by itself, so that its end can be seen. One line for each policy says as much.
    let mut policies = BTreeMap::<&String, Vec<&str>>::new();
    for entry in differences
        .entries
        .iter()
        .filter(|entry| !is_complete || !entry.key.is_empty())
    {
        if entry.names.is_empty() && entry.unnamed == 0 {
            let has_ended = match entry.kind() {
                Kind::Cluster => !entry.key.is_empty() && own.has(&entry.key, entry.value.as_deref()),
                Kind::Access => entry.message.ends_with(GROUP_ACLS_IGNORED) && image.groups_claim().is_some(),
                _ => false,
            };
            lines.extend((!has_ended).then(|| entry.message.clone()));
            continue;
        }
        let mut grouped = GroupedMessages::default();
        for name in entry.names.iter().filter(|name| !has_ended(image, entry, name)) {
            if entry.kind() == Kind::TopicPolicy
                && let Some(setting) = entry.message.strip_suffix(POLICY_NOT_COPIED)
            {
                policies.entry(name).or_default().push(setting);
            } else {
                grouped.add(subject(entry.kind(), name), &entry.message);
            }
        }
        grouped.add_unnamed(entry.unnamed as usize, &entry.message);
        lines.extend(grouped.into_lines());
    }
    lines.extend(policies.into_iter().map(|(prefix, settings)| {
        format!(
            "{}: {}{POLICY_NOT_COPIED}",
            subject(Kind::TopicPolicy, prefix),
            settings.join(" ")
        )
    }));
    lines
}

/// The kinds of state that a link with these settings does not copy.
pub fn not_copied(settings: &MirrorLinkSettings) -> Vec<String> {
    let skipped = [
        (StateKind::Acls, settings.skip_acls),
        (StateKind::Quotas, settings.skip_quotas),
    ];
    let skipped = skipped.into_iter().filter(|(_, is_skipped)| *is_skipped);
    skipped
        .map(|(kind, _)| kind.treatment().name)
        .chain(StateKind::left_behind(StateKind::ALL, |kind| kind.mirror_link))
        .map(str::to_owned)
        .collect()
}
