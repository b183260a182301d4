//! Plans the changes that copy groups' settings, and names those that stay different.

use std::collections::BTreeSet;

use kafka_client::{BrokerError, GroupListing, GroupType, Overrides};
use metadata::configs::{ConfigScope, DEAD_LETTER_TOPIC_KEY, is_same_setting, validate};
use metadata::mirrors::{GroupSetting, MirrorLink};
use metadata::{ClusterImage, ConfigResource};
use protocol::ErrorCode;
use protocol::grpc::v1::{ChangedGroupSetting, ConfigEntry, MirrorDifferenceKind, SyncGroupChange};

use super::LinkSelection;
use super::differences::Differences;

const KIND: MirrorDifferenceKind = MirrorDifferenceKind::Group;

/// The copied settings that an operator has changed or deleted here. A failback repeats that at the source.
pub(super) fn changed_group_settings(image: &ClusterImage, link: &MirrorLink) -> Vec<ChangedGroupSetting> {
    let changed = link.group_settings.keys().filter_map(|(group, key)| {
        let GroupSetting { value, copied } = GroupSetting::of(image, link, group, key);
        (value != copied).then(|| ChangedGroupSetting {
            group_id: group.clone(),
            key: key.clone(),
            value: value.map(str::to_owned),
        })
    });
    changed.collect()
}

/// Plans for one link.
#[derive(Debug)]
pub struct GroupSettingsPlanner<'a> {
    image: &'a ClusterImage,
    link: &'a MirrorLink,
    selection: &'a LinkSelection,
    adopts: bool,
    /// What is not copied.
    pub differences: Differences,
}

impl<'a> GroupSettingsPlanner<'a> {
    /// Starts a plan, unless the link is gone.
    pub fn new(image: &'a ClusterImage, link: &str, selection: &'a LinkSelection) -> Option<Self> {
        Some(Self {
            image,
            link: image.mirrors.links.get(link)?,
            selection,
            adopts: image.mirrors.has_demoted_topics(link),
            differences: Differences::default(),
        })
    }

    /// The selected groups whose settings must be read. `configured` are those that have settings at the source, if it can
    /// list them. Otherwise each of its `groups` may have some, except for classic groups, to which no key applies.
    pub fn groups_to_read(&self, configured: Option<Vec<String>>, groups: &[GroupListing]) -> Vec<String> {
        let is_unknown = configured.is_none();
        let listed = groups.iter().filter(|group| {
            let has_own = self
                .image
                .configs
                .contains_key(&ConfigResource::Group(group.group_id.clone()));
            group.group_type != GroupType::Classic && (is_unknown || has_own)
        });
        // A copy is removed only after the source has described its group, because a list may omit what the user cannot see.
        let copied = self.link.group_settings.keys().map(|(group, _)| group.clone());
        let all = listed
            .map(|group| group.group_id.clone())
            .chain(copied)
            .chain(configured.into_iter().flatten());
        let selected: BTreeSet<_> = all.filter(|group| self.selection.has_group(group)).collect();
        selected.into_iter().collect()
    }

    /// The change that makes a group follow the `source`'s settings, or `None` if it does.
    pub fn plan(&mut self, group: &str, source: &Result<Overrides, BrokerError>) -> Option<SyncGroupChange> {
        let source = source
            .as_ref()
            .inspect_err(|error| self.on_undescribed(group, error))
            .ok()?;
        let own = self.image.configs.get(&ConfigResource::Group(group.to_owned()));
        let copied = self
            .link
            .group_settings
            .range((group.to_owned(), String::new())..);
        let copied = copied
            .take_while(|((of, _), _)| of == group)
            .map(|((_, key), _)| key);
        let keys: BTreeSet<_> = source
            .keys()
            .chain(own.into_iter().flat_map(|own| own.keys()))
            .chain(copied)
            .collect();
        let mut configs = Vec::new();
        for key in keys {
            let (old, wanted) = (
                GroupSetting::of(self.image, self.link, group, key),
                source.get(key).map(String::as_str),
            );
            if let Some(Err(error)) = wanted.map(|value| validate(ConfigScope::Group, key, value)) {
                self.on_rejected(group, key, wanted, &error.to_string());
                continue;
            }
            let new = old.following(wanted, self.adopts);
            if !is_same_setting(new.value, wanted) {
                let message = format!(
                    "{key} is {} at the source, and keeps the value that was set here; delete it here to follow the source",
                    wanted.unwrap_or("not set")
                );
                self.differences.add(KIND, group, Some((key, wanted)), &message);
            }
            configs.extend((new != old).then(|| ConfigEntry {
                key: key.clone(),
                value: wanted.map(str::to_owned),
            }));
            if key == DEAD_LETTER_TOPIC_KEY {
                self.check_dead_letter_topic(group, new.value.unwrap_or_default().trim());
            }
        }
        (!configs.is_empty()).then(|| SyncGroupChange {
            group_id: group.to_owned(),
            configs,
        })
    }

    /// Notes that this cluster does not accept one of the source's settings.
    pub fn on_rejected(&mut self, group: &str, key: &str, value: Option<&str>, why: &str) {
        let message = match value {
            Some(value) => format!("{key}={value} is not copied: {why}"),
            None => format!("{key} is not removed: {why}"),
        };
        self.differences.add(KIND, group, Some((key, value)), &message);
    }

    fn on_undescribed(&mut self, group: &str, error: &BrokerError) {
        // Before version 4.0, Kafka has no group settings.
        if error.is(ErrorCode::InvalidRequest) {
            return;
        }
        self.differences.needs_retry |= error.is_retriable();
        let why = if error.is_authorization_failure() {
            "the link's user may not describe them; allow DescribeConfigs on the group at the source"
                .to_owned()
        } else {
            format!("the source does not return them: {error}")
        };
        self.differences.add(
            KIND,
            group,
            None,
            &format!("its settings are not copied, because {why}"),
        );
    }

    fn check_dead_letter_topic(&mut self, group: &str, topic: &str) {
        if !topic.is_empty() && self.image.topic(topic).is_none() && !self.selection.has_topic(topic) {
            let message = format!(
                "the link leaves out its dead-letter topic {topic}; select that topic, or create it here"
            );
            self.differences.add(KIND, group, None, &message);
        }
    }
}
