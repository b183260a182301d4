//! The part of a link's sync that copies all settings, and compares what it does not copy.
//!
//! A link's user may lack the rights for group settings and for the comparisons, and its source may lack their APIs. Neither
//! is a problem of the link. It is stored among the differences.

use std::collections::BTreeMap;

use kafka_client::{ClientError, ClusterMetadata, ConfigEntry, ConfiguredResource, KafkaClient, Overrides};
use metadata::ClusterImage;
use mirror::link::LinkNotes;
use mirror::link::differences::{Differences, describe_differences};
use mirror::link::group_settings::GroupSettingsPlanner;
use mirror::link::lost_source::{LostTopics, has_lost_topics};
use protocol::grpc::v1::{
    MirrorDifferenceKind as Kind, MirrorDifferences, SyncGroupChange, mirror_change::Change,
};
use protocol::{ApiKey, ErrorCode};

use super::sync::{CHUNK, LinkSync};
use super::{MirrorManager, OperationResult};

/// The result of copying all settings.
pub(super) struct SettingsSyncOutcome {
    /// The problems. It has the differences as warnings only if the controller has not stored them.
    pub(super) notes: LinkNotes,
    /// Whether everything was read and stored, or has failed for a reason that lasts.
    pub(super) is_settled: bool,
}

impl MirrorManager {
    /// Adds the link's stored differences to `warnings`. They are bounded by themselves, so no other warning crowds them out.
    pub(super) fn add_differences(
        &self,
        image: &ClusterImage,
        link: &str,
        is_complete: bool,
        warnings: &mut Vec<String>,
    ) {
        let Some(link) = image.mirrors.links.get(link) else {
            return;
        };
        for line in describe_differences(image, &self.broker.node_defaults, &link.differences, is_complete) {
            if !warnings.contains(&line) {
                warnings.push(line);
            }
        }
    }
}

impl LinkSync<'_> {
    /// Copies ACLs, quotas, topics and group settings, and stores how this cluster still differs from the source.
    pub(super) async fn copy_settings(
        &self,
        source: &ClusterMetadata,
    ) -> OperationResult<SettingsSyncOutcome> {
        let (image, name) = (self.manager.image(), &self.link.name);
        let last = image
            .mirrors
            .links
            .get(name)
            .map_or_default(|link| link.differences.clone());
        let mut differences = Differences::default();
        // The ACLs come first, so that they protect a new topic from the start.
        let mut notes = self.copy_access(source).await;
        for warning in notes.warnings.drain(..) {
            differences.note(Kind::Access, &warning);
        }
        if !notes.problems.is_empty() {
            differences.keep(Kind::Access, &last);
        }
        let has_lost_source = LostTopics::of(&image, name, source).is_some();
        let (problems, skipped) = self.copy_topics(source).await?;
        if !problems.is_empty() {
            differences.keep(Kind::Topic, &last);
        }
        notes.problems.extend(problems);
        differences.extend(skipped);
        differences.extend(self.copy_group_settings(has_lost_source, &last).await?);
        self.compare_uncopied(
            source,
            has_lost_topics(&image, name, source),
            &last,
            &mut differences,
        )
        .await;

        let (is_settled, differences) = (
            !differences.needs_retry && notes.problems.is_empty(),
            differences.into_stored(),
        );
        let change = Change::StoreDifferences(differences.clone());
        // Differences that cannot be stored are reported as warnings.
        if differences != *last && self.manager.alter_one(name, change, false).await.is_err() {
            let node = &self.manager.broker.node_defaults;
            notes.warnings = describe_differences(&self.manager.image(), node, &differences, false);
        }
        Ok(SettingsSyncOutcome { notes, is_settled })
    }

    /// Copies the settings of the selected groups, and returns those that stay different. With `keeps_copies`, it removes none.
    pub(super) async fn copy_group_settings(
        &self,
        keeps_copies: bool,
        last: &MirrorDifferences,
    ) -> OperationResult<Differences> {
        let image = self.manager.image();
        let Some(mut planner) = GroupSettingsPlanner::new(&image, &self.link.name, &self.selection) else {
            return Ok(Differences::default());
        };
        let configured = self.client.configured_names(ConfiguredResource::Group).await;
        if let Err(error) = &configured {
            // After a lasting error, the list of all groups takes its place.
            let last = if error.is_retriable() {
                last
            } else {
                &MirrorDifferences::default()
            };
            planner
                .differences
                .on_unread(Kind::Group, "list of groups with settings", error, last);
        }
        let listed = self.client.list_groups().await;
        if let Err(error) = &listed {
            planner
                .differences
                .on_unread(Kind::Group, "list of groups", error, last);
        }
        let groups = planner.groups_to_read(configured.ok(), &listed.unwrap_or_default());
        for groups in groups.chunks(CHUNK) {
            match self.client.overrides(ConfiguredResource::Group, groups).await {
                Ok(described) => {
                    let changes = described
                        .iter()
                        .filter_map(|(group, source)| {
                            let mut change = planner.plan(group, source)?;
                            change
                                .configs
                                .retain(|config| !keeps_copies || config.value.is_some());
                            (!change.configs.is_empty()).then_some(change)
                        })
                        .collect();
                    self.store_group_settings(&mut planner, changes).await?;
                }
                Err(error) => {
                    planner
                        .differences
                        .on_unread(Kind::Group, "group settings", &error, last);
                    break;
                }
            }
        }
        Ok(planner.differences)
    }

    /// A group's keys are changed together, because some are valid only in pairs. If that fails, each is tried alone, so that
    /// a value outside this cluster's bounds does not hold back a dead-letter topic.
    async fn store_group_settings(
        &self,
        planner: &mut GroupSettingsPlanner<'_>,
        groups: Vec<SyncGroupChange>,
    ) -> OperationResult<()> {
        let rejected = self.rejected_changes(groups).await?;
        let single = rejected
            .into_iter()
            .flat_map(|(SyncGroupChange { group_id, configs }, _)| {
                configs.into_iter().map(move |config| SyncGroupChange {
                    group_id: group_id.clone(),
                    configs: vec![config],
                })
            });
        for (change, why) in self.rejected_changes(single.collect()).await? {
            let config = &change.configs[0];
            planner.on_rejected(&change.group_id, &config.key, config.value.as_deref(), &why);
        }
        Ok(())
    }

    /// Sends the changes, and returns the rejected ones with the reasons.
    async fn rejected_changes(
        &self,
        groups: Vec<SyncGroupChange>,
    ) -> OperationResult<Vec<(SyncGroupChange, String)>> {
        let changes = groups.iter().cloned().map(Change::SyncGroup).collect();
        let results = self.manager.alter(&self.link.name, changes, false).await?;
        let rejected = groups
            .into_iter()
            .zip(results)
            .filter(|(_, result)| result.code != 0);
        Ok(rejected
            .map(|(change, result)| (change, result.message))
            .collect())
    }

    /// Compares the brokers' settings, the SCRAM users, the topic policies and the client metrics subscriptions. It
    /// also removes the users that the source has removed.
    async fn compare_uncopied(
        &self,
        source: &ClusterMetadata,
        has_lost_topics: bool,
        last: &MirrorDifferences,
        differences: &mut Differences,
    ) {
        let image = self.manager.image();
        // In a migration from Kafka, users are removed at the source because their clients have moved here.
        let mut follows_removals = false;
        match broker_settings(&self.client, source).await {
            Ok(settings) => {
                let is_ottla = settings.iter().any(|entry| entry.name.starts_with("ottla."));
                follows_removals = is_ottla && !self.link.settings.skip_acls;
                differences.compare_brokers(&image, &self.manager.broker.node_defaults, &settings);
            }
            Err(error) => differences.on_unread(Kind::Cluster, "broker settings", &error, last),
        }
        if !self.link.settings.skip_acls {
            differences.shared_users.clone_from(&last.shared_users);
        }
        match self.client.scram_users().await {
            Ok(users) => {
                differences.compare_users(&image, &users);
                if follows_removals {
                    self.follow_user_removals(&users, has_lost_topics, differences)
                        .await;
                }
            }
            Err(error) => differences.on_unread(Kind::User, "SCRAM users", &error, last),
        }
        match self.topic_policies().await {
            Ok(policies) => differences.compare_policies(&image, &policies),
            Err(error) => differences.on_unread(Kind::TopicPolicy, "topic policies", &error, last),
        }
        let subscriptions = async {
            let names = self
                .client
                .configured_names(ConfiguredResource::ClientMetrics)
                .await?;
            self.client
                .overrides(ConfiguredResource::ClientMetrics, &names)
                .await
        };
        match subscriptions.await {
            // Listing and describing them need the same right.
            Ok(subscriptions) => {
                for (name, settings) in subscriptions {
                    differences.compare_subscription(&image, &name, &settings.unwrap_or_default());
                }
            }
            Err(error) => {
                differences.on_unread(Kind::ClientMetrics, "client metrics subscriptions", &error, last);
            }
        }
    }

    /// The source's topic policies by prefix. A source that does not know them has none.
    async fn topic_policies(&self) -> Result<BTreeMap<String, Overrides>, ClientError> {
        let kind = ConfiguredResource::TopicPolicy;
        let prefixes = match self.client.configured_names(kind).await {
            Err(ClientError::Rejected { error, .. }) if error.is(ErrorCode::UnsupportedVersion) => Vec::new(),
            listed => listed?,
        };
        let described = self.client.overrides(kind, &prefixes).await?.into_iter();
        let policies = described.map(|(prefix, config)| match config {
            Ok(config) => Ok((prefix, config)),
            Err(error) => Err(ClientError::Rejected {
                api: ApiKey::DescribeConfigs,
                error,
            }),
        });
        policies.collect()
    }
}

/// The settings of the source's live broker with the lowest id.
pub(super) async fn broker_settings(
    client: &KafkaClient,
    source: &ClusterMetadata,
) -> Result<Vec<ConfigEntry>, ClientError> {
    match source.brokers.keys().next() {
        Some(&broker) => client.broker_configs(broker).await,
        None => Ok(Vec::new()),
    }
}
