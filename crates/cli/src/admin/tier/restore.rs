//! `ottla tier backups` and `ottla tier restore`.

use std::process::ExitCode;

use anyhow::{Context, bail};
use protocol::grpc::v1::{
    ListTierBackupsRequest, RestoreAccessRulesRequest, RestoreGroupOffsetsRequest, RestoreTopicRequest,
    RestoredTopicEnds, TierBackup, TierBackupTopic,
};
use serde_json::Value;

use super::status::{age, size};
use crate::admin::output::OutputTable;
use crate::admin::{AuthenticatedAdminClient, OutputFormat, or_none, response_of, timestamp};
use crate::printable::eprint_line;

/// Arguments of `ottla tier restore`.
#[derive(Debug, clap::Args)]
pub(super) struct RestoreArgs {
    /// The backup, as `ottla tier backups` lists it. It may be left out if only one backup fits.
    #[arg(long, value_name = "BACKUP", allow_hyphen_values = true)]
    from: Option<String>,
    /// Restore only this topic, without ACLs, quotas and group offsets.
    #[arg(long)]
    topic: Option<String>,
    /// The name of the restored topic.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<String>,
    /// The replication factor of the restored topics. [default: that of the backup]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    replication_factor: Option<i32>,
    /// Do not restore the ACLs and quotas.
    #[arg(long, conflicts_with = "topic")]
    skip_access_rules: bool,
    /// Show what would be restored, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

async fn backups(client: &mut AuthenticatedAdminClient) -> anyhow::Result<Vec<TierBackup>> {
    Ok(response_of(client.list_tier_backups(ListTierBackupsRequest {}).await)?.backups)
}

pub(super) async fn list_backups(
    client: &mut AuthenticatedAdminClient,
    with_topics: bool,
    format: OutputFormat,
) -> anyhow::Result<ExitCode> {
    let mut clusters = OutputTable::new([
        "backup",
        "cluster",
        "this cluster",
        "last change",
        "tiered topics",
        "problem",
    ]);
    let mut topics = OutputTable::new(["backup", "topic", "partitions", "tiered", "deleted"]);
    for backup in backups(client).await? {
        let age_ms = u64::try_from(timestamp::now().saturating_sub(backup.written_ms)).unwrap_or(0);
        clusters.push([
            backup.source.as_str().into(),
            or_none(backup.cluster_id),
            backup.is_this_cluster.into(),
            if backup.error.is_empty() {
                age(age_ms, format)
            } else {
                Value::Null
            },
            backup
                .topics
                .iter()
                .filter(|topic| topic.tiered && !topic.deleted)
                .count()
                .into(),
            or_none(backup.error),
        ]);
        for topic in backup.topics {
            let source = backup.source.as_str().into();
            topics.push([
                source,
                topic.name.into(),
                topic.partitions.into(),
                topic.tiered.into(),
                topic.deleted.into(),
            ]);
        }
    }
    if with_topics { topics } else { clusters }.print(format);
    Ok(ExitCode::SUCCESS)
}

/// The topics of `backup` that a restore of `topic`, or else of the whole cluster, creates. A cluster's own backup serves
/// only for its deleted topics.
fn restorable<'a>(backup: &'a TierBackup, topic: Option<&str>) -> Vec<&'a TierBackupTopic> {
    let topics = backup
        .topics
        .iter()
        .filter(|known| known.deleted || !backup.is_this_cluster);
    match topic {
        Some(name) => topics
            .filter(|known| known.name == name && known.tiered)
            .take(1)
            .collect(),
        None => topics.filter(|known| !known.deleted).collect(),
    }
}

/// Selects the backup. It never guesses between several, because restoring an older one would lose records.
fn select<'a>(
    backups: &'a [TierBackup],
    from: Option<&str>,
    topic: Option<&str>,
) -> anyhow::Result<&'a TierBackup> {
    let named: Vec<_> = backups
        .iter()
        .filter(|backup| from.is_none_or(|from| backup.source == from))
        .collect();
    if let Some(unreadable) = named.iter().find(|backup| !backup.error.is_empty()) {
        bail!("backup {}: {}", unreadable.source, unreadable.error);
    }
    let fitting: Vec<_> = named
        .into_iter()
        .filter(|backup| !restorable(backup, topic).is_empty())
        .collect();
    match (fitting.as_slice(), topic) {
        ([only], _) => Ok(only),
        ([], Some(name)) => bail!(
            "no backup has a tiered topic {name} that was deleted here or belongs to another cluster; `ottla tier backups \
             --topics` lists the topics"
        ),
        ([], None) => bail!(
            "the object store has no such backup of another cluster; `ottla tier backups` lists the backups"
        ),
        (several, _) => {
            let sources: Vec<_> = several.iter().map(|backup| backup.source.as_str()).collect();
            bail!(
                "several backups fit: pass one of {} to --from; `ottla tier backups` describes them",
                sources.join(", ")
            )
        }
    }
}

impl RestoreArgs {
    pub(super) async fn run(
        self,
        client: &mut AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let backups = backups(client).await?;
        let backup = select(&backups, self.from.as_deref(), self.topic.as_deref())?;
        let (source, is_whole) = (&backup.source, self.topic.is_none() && !self.dry_run);
        // The ACLs come first, so that no topic is ever readable without them.
        if is_whole && !self.skip_access_rules {
            let rules = client
                .restore_access_rules(RestoreAccessRulesRequest {
                    source: source.clone(),
                })
                .await;
            let rules = response_of(rules)
                .context("cannot restore the ACLs and quotas (--skip-access-rules leaves them out)")?;
            eprint_line!("restored {} ACLs and {} quotas", rules.acls, rules.quotas);
        }
        let mut rows = OutputTable::new(["topic", "partitions", "remote", "result"]);
        let (mut ends, mut has_failed) = (Vec::new(), false);
        for topic in restorable(backup, self.topic.as_deref()) {
            let name = self.new_name.as_ref().unwrap_or(&topic.name);
            let request = RestoreTopicRequest {
                source: source.clone(),
                topic: topic.name.clone(),
                new_name: name.clone(),
                replication_factor: self.replication_factor.unwrap_or(0),
                deleted: topic.deleted,
                validate_only: self.dry_run,
            };
            let restored = match response_of(client.restore_topic(request).await) {
                Ok(restored) => restored,
                Err(error) => {
                    eprint_line!("ottla: topic {name} is not restored: {error}");
                    has_failed = true;
                    continue;
                }
            };
            for warning in &restored.warnings {
                eprint_line!("ottla: topic {name} is incomplete: {warning}");
                has_failed = true;
            }
            let result = match (restored.existed, topic.tiered, self.dry_run) {
                (true, ..) => "exists",
                (false, true, false) => "restored",
                (false, true, true) => "would be restored",
                (false, false, false) => "created empty",
                (false, false, true) => "would be created empty",
            };
            rows.push([
                name.as_str().into(),
                topic.partitions.into(),
                size(restored.remote_bytes, format),
                result.into(),
            ]);
            ends.extend(topic.tiered.then(|| RestoredTopicEnds {
                topic: name.clone(),
                end_offsets: restored.end_offsets,
            }));
        }
        rows.print_if_any(format);
        if !self.dry_run && !ends.is_empty() {
            eprint_line!(
                "Each partition ends with its last upload, so a transaction that wrote to several partitions may be incomplete."
            );
        }
        if is_whole {
            let request = RestoreGroupOffsetsRequest {
                source: source.clone(),
                topics: ends,
            };
            let groups = response_of(client.restore_group_offsets(request).await)
                .context("cannot restore the group offsets")?;
            eprint_line!(
                "restored the offsets of {} groups; {} offsets were lowered to the end of their partition",
                groups.groups,
                groups.lowered_offsets
            );
            for failure in &groups.failures {
                eprint_line!("ottla: a group's offsets are not restored: {failure}");
                has_failed = true;
            }
        }
        Ok(if has_failed {
            ExitCode::FAILURE
        } else {
            ExitCode::SUCCESS
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backup(source: &str, is_this_cluster: bool, topics: &[(&str, bool)]) -> TierBackup {
        let topics = topics.iter().map(|&(name, deleted)| TierBackupTopic {
            name: name.to_owned(),
            partitions: 1,
            tiered: true,
            deleted,
        });
        TierBackup {
            source: source.to_owned(),
            is_this_cluster,
            topics: topics.collect(),
            ..TierBackup::default()
        }
    }

    #[test]
    fn a_backup_is_selected_only_if_no_other_fits() {
        let backups = [
            backup("own", true, &[("orders", false), ("gone", true)]),
            backup("old", false, &[("orders", false), ("clicks", false)]),
            backup("older", false, &[("clicks", false)]),
        ];
        let selected = |from, topic| {
            select(&backups, from, topic)
                .map(|backup| backup.source.as_str())
                .map_err(|error| error.to_string())
        };
        assert_eq!(selected(None, Some("gone")), Ok("own"));
        assert_eq!(selected(None, Some("orders")), Ok("old"));
        assert_eq!(selected(Some("older"), None), Ok("older"));
        assert!(selected(None, None).unwrap_err().contains("old, older"));
        assert!(
            selected(Some("own"), None)
                .unwrap_err()
                .contains("no such backup")
        );
    }
}
