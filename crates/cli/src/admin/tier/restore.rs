//! `ottla tier backups` and `ottla tier restore`.

use std::collections::HashSet;
use std::process::ExitCode;

use anyhow::{Context, bail};
use protocol::grpc::v1::{
    ClusterStatePart, ListTierBackupsRequest, RestoreAccessRulesRequest, RestoreClusterStateRequest,
    RestoreGroupOffsetsRequest, RestoreTopicRequest, RestoredTopicEnds, TierBackup, TierBackupTopic,
    VerifyTierBackupRequest, VerifyTierBackupResponse,
};
use protocol::wall_ms;
use serde_json::Value;

use super::status::age;
use super::verify::moment;
use crate::admin::output::OutputTable;
use crate::admin::output::size;
use crate::admin::{AuthenticatedAdminClient, OutputFormat, incomplete, or_none, response_of};
use crate::printable::eprint_line;

pub(super) const SCHEMAS_TOPIC: &str = "_schemas";
const ACCESS_RULES_FAILED: &str = "cannot restore the ACLs and quotas (--skip-access-rules leaves them out)";

/// Arguments of `ottla tier restore`.
#[derive(Debug, clap::Args)]
pub(super) struct RestoreArgs {
    /// The backup, as `ottla tier backups` lists it. It may be left out if only one backup fits.
    #[arg(long, value_name = "BACKUP", allow_hyphen_values = true)]
    from: Option<String>,
    /// Restore only this topic, without schemas, ACLs, quotas and groups.
    #[arg(long)]
    topic: Option<String>,
    /// Which topic of that name, as `ottla tier verify` lists it. It may be left out if only one fits.
    #[arg(long, requires = "topic", allow_hyphen_values = true)]
    id: Option<String>,
    /// The name of the restored topic.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<String>,
    /// The replication factor of the restored topics. [default: that of the backup]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    replication_factor: Option<i32>,
    /// Do not restore the ACLs and quotas.
    #[arg(long, conflicts_with = "topic")]
    skip_access_rules: bool,
    /// Restore the topic even if this cluster lets clients read it who could not read the original.
    #[arg(long, requires = "topic")]
    accept_new_readers: bool,
    /// Also restore the SCRAM users that do not exist here. The old brokers needed ottla.tier.backup.users=true.
    #[arg(long, conflicts_with = "topic")]
    with_users: bool,
    /// Keep the transactions that ended after the backup's last complete cut, although parts of them may be missing.
    #[arg(long)]
    latest: bool,
    /// Repeat the steps that an earlier restore has finished. That brings back what has been removed since.
    #[arg(long)]
    again: bool,
    /// Restore the backup even if another backup has newer uploads of its topics.
    #[arg(long)]
    ignore_newer_uploads: bool,
    /// Show what would be restored, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// What became of the topics of a restore.
struct RestoredTopics {
    /// The end offsets of the tiered topics.
    ends: Vec<RestoredTopicEnds>,
    /// Whether the cluster has accepted any topic.
    is_any_present: bool,
    /// Whether any topic is missing or incomplete.
    has_failed: bool,
}

pub(super) async fn backups(client: &mut AuthenticatedAdminClient) -> anyhow::Result<Vec<TierBackup>> {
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
        "drill",
        "restored from",
        "last write",
        "last change",
        "tiered topics",
        "problem",
    ]);
    let mut topics = OutputTable::new(["backup", "topic", "partitions", "tiered", "deleted", "id"]);
    let mut unreadable = Vec::new();
    for backup in backups(client).await? {
        // The list of backups shows this in a column.
        if with_topics && !backup.error.is_empty() {
            unreadable.push(format!("backup {}: {}", backup.source, backup.error));
        }
        // The time is 0 if the backup is unreadable.
        let age_of = |time_ms: i64| match time_ms {
            0 => Value::Null,
            _ => age(
                u64::try_from(wall_ms().saturating_sub(time_ms)).unwrap_or(0),
                format,
            ),
        };
        clusters.push([
            backup.source.as_str().into(),
            or_none(backup.cluster_id),
            backup.is_this_cluster.into(),
            backup.is_drill.into(),
            or_none(backup.restored_from.join(",")),
            age_of(backup.last_write_ms),
            age_of(backup.written_ms),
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
                or_none(topic.id),
            ]);
        }
    }
    if with_topics { topics } else { clusters }.print(format);
    Ok(incomplete(&unreadable))
}

/// The topics of `backup` that a restore of `topic`, or else of the whole cluster, creates. A cluster's own backup serves
/// only for its deleted and lost topics.
fn restorable<'a>(backup: &'a TierBackup, topic: Option<&str>) -> Vec<&'a TierBackupTopic> {
    let topics = backup
        .topics
        .iter()
        .filter(|known| known.deleted || known.lost && topic.is_some() || !backup.is_this_cluster);
    match topic {
        Some(name) => topics
            .filter(|known| known.name == name && (known.tiered || name == SCHEMAS_TOPIC))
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

/// Fails if the list of backups shows uploads that a restore of `topics` from `backup` would pass over.
fn check_newest(
    backups: &[TierBackup],
    backup: &TierBackup,
    topics: &[&TierBackupTopic],
    is_whole: bool,
) -> anyhow::Result<()> {
    const ADVICE: &str = "Restore the backup whose records you need. If both have records that the other lacks, or those are a \
                          drill's, pass --ignore-newer-uploads to do without them";
    if let Some((topic, other)) = topics
        .iter()
        .find_map(|topic| Some((topic, topic.continued_in.first()?)))
    {
        bail!(
            "the cluster with the backup {other} has uploaded more records of {}, which this backup lacks. {ADVICE}",
            topic.name
        );
    }
    let names: HashSet<_> = backup.topics.iter().map(|topic| &topic.name).collect();
    for source in backups {
        if is_whole
            && backup.is_drill
            && backup.restored_from.contains(&source.source)
            && let Some(lacking) = source
                .topics
                .iter()
                .find(|topic| topic.tiered && !topic.deleted && !names.contains(&topic.name))
        {
            bail!(
                "this is the backup of a drill, and lacks the topic {} of the backup {}. {ADVICE}",
                lacking.name,
                source.source
            );
        }
    }
    Ok(())
}

impl RestoreArgs {
    pub(super) async fn run(
        self,
        client: &mut AuthenticatedAdminClient,
        format: OutputFormat,
    ) -> anyhow::Result<ExitCode> {
        let mut backups = backups(client).await?;
        if let Some(id) = &self.id {
            for backup in &mut backups {
                backup.topics.retain(|topic| topic.id == *id);
            }
        }
        let backup = select(&backups, self.from.as_deref(), self.topic.as_deref())?;
        let (source, topics) = (&backup.source, restorable(backup, self.topic.as_deref()));
        if let (Some(name), 2..) = (&self.topic, topics.len()) {
            let ids: Vec<_> = topics.iter().map(|topic| topic.id.as_str()).collect();
            bail!(
                "several topics named {name} fit, newest first: pass one of {} to --id; `ottla tier verify --quick --from \
                 {source} --topic {name}` shows their sizes",
                ids.join(", ")
            );
        }
        if self.new_name.is_some() && topics.iter().any(|topic| !topic.tiered) {
            bail!("{SCHEMAS_TOPIC} can be restored only under its own name");
        }
        let request = VerifyTierBackupRequest {
            source: source.clone(),
            ..VerifyTierBackupRequest::default()
        };
        let checked = response_of(client.verify_tier_backup(request).await)?;
        if !self.ignore_newer_uploads {
            check_newest(&backups, backup, &topics, self.topic.is_none())?;
            if !backup.restored_from.is_empty() && !self.dry_run {
                self.check_inherited(client, source, &topics, checked.cut).await?;
            }
        }
        if self.topic.is_none() && !self.skip_access_rules && !checked.access_rules_error.is_empty() {
            bail!("{ACCESS_RULES_FAILED}: {}", checked.access_rules_error);
        }
        let is_whole = self.topic.is_none() && !self.dry_run;
        // The ACLs come first, so that no topic is ever readable without them.
        if is_whole && !self.skip_access_rules {
            self.restore_access_rules(client, source).await?;
        }
        let RestoredTopics {
            ends,
            is_any_present,
            mut has_failed,
        } = self
            .restore_topics(client, source, &topics, &checked, format)
            .await;
        let has_schemas = self.new_name.is_none()
            && (is_any_present || self.topic.is_none())
            && topics
                .iter()
                .any(|topic| topic.name == SCHEMAS_TOPIC && !topic.deleted);
        for (part, what, is_wanted) in [
            (
                ClusterStatePart::Schemas,
                "schema records",
                has_schemas && !self.dry_run,
            ),
            (
                ClusterStatePart::Settings,
                "settings of groups, client metrics and topic policies",
                is_whole,
            ),
            (
                ClusterStatePart::Users,
                "SCRAM credentials",
                is_whole && self.with_users,
            ),
        ] {
            if is_wanted {
                has_failed |= !self.restore_part(client, source, part, what).await;
            }
        }
        if is_whole {
            has_failed |= !self.restore_groups(client, source, ends, checked.cut).await?;
        }
        if self.topic.is_none() {
            for topic in backup.topics.iter().filter(|topic| topic.deleted) {
                eprint_line!(
                    "the deleted topic {0} is left out; --topic {0} --id {1} restores it",
                    topic.name,
                    topic.id
                );
            }
            if !checked.omitted.is_empty() {
                eprint_line!("not in the backup: {}", checked.omitted.join(", "));
            }
            for difference in &checked.differences {
                eprint_line!("warning: {difference}");
            }
            for problem in &checked.problems {
                eprint_line!("ottla: the backup is incomplete: {problem}");
                has_failed = true;
            }
        }
        Ok(if has_failed {
            ExitCode::FAILURE
        } else {
            ExitCode::SUCCESS
        })
    }

    fn topic_request(&self, source: &str, topic: &TierBackupTopic, cut: u64) -> RestoreTopicRequest {
        RestoreTopicRequest {
            source: source.to_owned(),
            topic: topic.name.clone(),
            id: topic.id.clone(),
            cut,
            latest: self.latest,
            only_once: self.topic.is_none() && !self.again,
            new_name: self.new_name.as_ref().unwrap_or(&topic.name).clone(),
            replication_factor: self.replication_factor.unwrap_or(0),
            deleted: topic.deleted,
            validate_only: self.dry_run,
            ignore_newer_uploads: self.ignore_newer_uploads,
            // A whole cluster gets the backup's ACLs first, unless the operator has passed --skip-access-rules.
            accept_new_readers: self.accept_new_readers || self.topic.is_none(),
        }
    }

    /// Fails before anything is changed if a topic lacks uploads of a cluster that it was restored from. The cluster then stays
    /// empty for the right backup.
    async fn check_inherited(
        &self,
        client: &mut AuthenticatedAdminClient,
        source: &str,
        topics: &[&TierBackupTopic],
        cut: u64,
    ) -> anyhow::Result<()> {
        for topic in topics.iter().filter(|topic| topic.tiered) {
            let request = |ignore_newer_uploads| RestoreTopicRequest {
                validate_only: true,
                ignore_newer_uploads,
                ..self.topic_request(source, topic, cut)
            };
            // Any other error concerns only this topic, and the restore reports it.
            if let Err(error) = response_of(client.restore_topic(request(false)).await)
                && client.restore_topic(request(true)).await.is_ok()
            {
                return Err(error.context("nothing was restored"));
            }
        }
        Ok(())
    }

    async fn restore_access_rules(
        &self,
        client: &mut AuthenticatedAdminClient,
        source: &str,
    ) -> anyhow::Result<()> {
        let request = RestoreAccessRulesRequest {
            source: source.to_owned(),
            again: self.again,
        };
        let rules = response_of(client.restore_access_rules(request).await).context(ACCESS_RULES_FAILED)?;
        if rules.was_finished {
            eprint_line!("the ACLs and quotas were restored earlier; --again repeats that");
        } else {
            eprint_line!("restored {} ACLs and {} quotas", rules.acls, rules.quotas);
        }
        Ok(())
    }

    /// Returns whether it succeeded.
    async fn restore_part(
        &self,
        client: &mut AuthenticatedAdminClient,
        source: &str,
        part: ClusterStatePart,
        what: &str,
    ) -> bool {
        let request = RestoreClusterStateRequest {
            source: source.to_owned(),
            part: part.into(),
            again: self.again || self.topic.is_some(),
        };
        let result = response_of(client.restore_cluster_state(request).await);
        let line = match &result {
            Ok(done) if done.was_finished => {
                format!("the {what} were restored earlier; --again repeats that")
            }
            Ok(done) if part == ClusterStatePart::Schemas && done.restored > 0 => {
                format!(
                    "restored {} {what}; the registry accepts new schemas after `ottla schemas adopt`",
                    done.restored
                )
            }
            Ok(done) => format!("restored {} {what}", done.restored),
            Err(error) => format!("ottla: the {what} are not restored: {error}"),
        };
        eprint_line!("{line}");
        result.is_ok()
    }

    /// Returns whether all groups were restored and backed up.
    async fn restore_groups(
        &self,
        client: &mut AuthenticatedAdminClient,
        source: &str,
        topics: Vec<RestoredTopicEnds>,
        cut: u64,
    ) -> anyhow::Result<bool> {
        let request = RestoreGroupOffsetsRequest {
            source: source.to_owned(),
            topics,
            cut,
            latest: self.latest,
            again: self.again,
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
        }
        if !groups.backup_error.is_empty() {
            eprint_line!(
                "ottla: the restored cluster has no backup of its own yet: {}. Repeat the command before the clients start",
                groups.backup_error
            );
        }
        Ok(groups.failures.is_empty() && groups.backup_error.is_empty())
    }

    async fn restore_topics(
        &self,
        client: &mut AuthenticatedAdminClient,
        source: &str,
        topics: &[&TierBackupTopic],
        checked: &VerifyTierBackupResponse,
        format: OutputFormat,
    ) -> RestoredTopics {
        let mut rows = OutputTable::new(["topic", "partitions", "remote", "result"]);
        let (mut ends, mut has_failed, mut rolled_back) = (Vec::new(), false, 0);
        let mut is_any_present = false;
        for topic in topics {
            let name = self.new_name.as_ref().unwrap_or(&topic.name);
            let request = self.topic_request(source, topic, checked.cut);
            let restored = match response_of(client.restore_topic(request).await) {
                Ok(restored) => restored,
                Err(error) => {
                    eprint_line!("ottla: topic {name} is not restored: {error}");
                    has_failed = true;
                    continue;
                }
            };
            is_any_present = true;
            for warning in &restored.warnings {
                eprint_line!("ottla: topic {name} is incomplete: {warning}");
                has_failed = true;
            }
            // A restore of the whole cluster names these for all topics at once.
            for omitted in restored.omitted.iter().filter(|_| self.topic.is_some()) {
                eprint_line!("topic {name} is restored without {omitted}");
            }
            rolled_back += restored.rolled_back_partitions;
            let result = match (restored.existed, topic.tiered, self.dry_run) {
                (true, ..) => "exists",
                (false, false, false) if name == SCHEMAS_TOPIC => "created",
                (false, false, true) if name == SCHEMAS_TOPIC => "would be created",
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
        let has_cut = checked.cut != 0 && !self.latest && topics.iter().any(|topic| !topic.deleted);
        if has_cut && rolled_back > 0 {
            eprint_line!(
                "Transactions that ended after {} are aborted in {rolled_back} partitions, because not all of them were \
                 uploaded completely.",
                moment(checked.cut_ms)
            );
        } else if !has_cut && !ends.is_empty() {
            eprint_line!(
                "Each partition ends with its last upload, so a transaction that wrote to several partitions may be incomplete."
            );
        }
        RestoredTopics {
            ends,
            is_any_present,
            has_failed,
        }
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
            ..TierBackupTopic::default()
        });
        TierBackup {
            source: source.to_owned(),
            is_this_cluster,
            topics: topics.collect(),
            ..TierBackup::default()
        }
    }

    #[test]
    fn a_backup_that_was_continued_or_a_drill_that_lacks_a_topic_is_not_the_newest() {
        let mut backups = [
            backup("old", false, &[("orders", false), ("clicks", false)]),
            backup("drill", false, &[("orders", false)]),
        ];
        backups[0].topics[0].continued_in = vec!["new".to_owned()];
        (backups[1].is_drill, backups[1].restored_from) = (true, vec!["old".to_owned()]);
        let check = |index: usize, topic| {
            let topics = restorable(&backups[index], topic);
            check_newest(&backups, &backups[index], &topics, topic.is_none())
                .map_err(|error| error.to_string())
        };
        assert!(check(0, None).unwrap_err().contains("the backup new"));
        assert_eq!(check(0, Some("clicks")), Ok(()));
        assert!(check(1, None).unwrap_err().contains("lacks the topic clicks"));
        assert_eq!(check(1, Some("orders")), Ok(()));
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
