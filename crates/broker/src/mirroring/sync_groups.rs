//! The part of a link's sync that copies groups' positions.

use std::borrow::Cow;
use std::collections::BTreeSet;

use kafka_client::{ClusterMetadata, GroupType};
use metadata::ClusterImage;
use mirror::link::LinkNotes;
use mirror::link::groups::{
    GroupOffsetPlanner, GroupSyncRound, UnmatchedCopies, is_active, listing_scan, position_warnings,
};
use mirror::link::reports::LinkReports;
use protocol::grpc::v1::{GroupPositionReport, GroupPositionState, ImportedGroup};
use protocol::{ErrorCode, wall_ms};

use super::OperationResult;
use super::sync::{CHUNK, LinkSync};

/// The result of copying group offsets.
#[derive(Debug, Default)]
pub(super) struct GroupSyncOutcome {
    pub(super) notes: LinkNotes,
    /// Whether a coordinator in this cluster was unavailable.
    pub(super) is_deferred: bool,
    pub(super) copied: usize,
    pub(super) at_source: BTreeSet<String>,
    positions: Vec<GroupPositionReport>,
}

impl LinkSync<'_> {
    /// Copies the source's offsets and their deletions. With `validate_only`, it only counts the groups.
    ///
    /// A partition without a report is skipped, so a promotion passes the complete `reports` that it has checked.
    pub(super) async fn copy_groups(
        &self,
        planner: &mut GroupOffsetPlanner,
        source: &ClusterMetadata,
        reports: Option<&LinkReports>,
        validate_only: bool,
    ) -> OperationResult<GroupSyncOutcome> {
        let is_promotion = reports.is_some();
        let mut groups = self.client.list_groups().await?;
        groups.retain(|group| self.selection.has_group(&group.group_id));
        let mut outcome = GroupSyncOutcome::default();
        for group in groups.extract_if(.., |group| matches!(group.group_type, GroupType::Other(_))) {
            outcome.notes.warnings.push(format!(
                "group {:?} is not copied, because its type is unknown",
                group.group_id
            ));
        }
        planner.retain(&groups);
        let (image, link) = (self.manager.image(), self.link.name.as_str());
        let (scanned, is_complete) = self.manager.scan_positions(listing_scan(&image, link)).await;
        outcome.is_deferred = !is_complete;
        let mut unmatched = UnmatchedCopies::new(&scanned);
        let mut has_lowered = scanned
            .into_iter()
            .any(|report| report.state() == GroupPositionState::Lowered);
        for groups in groups.chunks(CHUNK) {
            let now_ms = wall_ms();
            let committed = self.client.group_offsets(groups).await?;
            let reports = self.reports_or_current(reports, &image).await;
            let round = GroupSyncRound {
                image: &image,
                source,
                link,
                reports: &reports,
                now_ms,
            };
            let mut imports = Vec::new();
            for group in groups {
                let id = &group.group_id;
                match committed.get(id) {
                    Some(Ok(offsets)) => {
                        unmatched.remove(group, offsets);
                        let Some(import) = planner.plan(round, group, offsets) else {
                            continue;
                        };
                        if is_active(group) && !import.offsets.is_empty() {
                            outcome.at_source.insert(id.clone());
                        }
                        has_lowered |= import
                            .offsets
                            .iter()
                            .any(|new| new.source.is_some_and(|read| read.offset > new.offset));
                        imports.push(import);
                    }
                    Some(Err(error)) if !error.is(ErrorCode::GroupIdNotFound) => {
                        outcome.notes.problems.push(format!(
                            "group {id:?}: the source does not return its offsets: {error}"
                        ));
                    }
                    _ => {}
                }
            }
            if is_promotion {
                // Producers are waiting, so the topics of earlier promotions are left to the next round.
                for import in &mut imports {
                    import
                        .offsets
                        .retain(|new| new.source.is_none_or(|read| !read.promoted));
                }
            } else {
                let warnings = self.check_promoted_offsets(planner, source, &mut imports).await;
                outcome.notes.warnings.extend(warnings);
            }
            outcome.copied += if validate_only {
                imports.len()
            } else {
                self.store(imports, &mut outcome).await
            };
        }
        if !validate_only {
            self.copy_deletions(unmatched, reports, &mut outcome).await?;
        }
        if has_lowered {
            let (mut lowered, _) = self.manager.scan_positions(listing_scan(&image, link)).await;
            lowered.retain(|report| report.state() == GroupPositionState::Lowered);
            outcome.positions.extend(lowered);
        }
        outcome
            .notes
            .warnings
            .extend(position_warnings(&image, &outcome.positions, &outcome.at_source));
        if outcome.is_deferred {
            outcome.notes.warnings.push(
                "some groups' offsets are not copied yet, because their coordinators here are unavailable"
                    .to_owned(),
            );
        }
        Ok(outcome)
    }

    /// Call it after reading the offsets, so that the reports show whether the source has diverged by then.
    async fn reports_or_current<'r>(
        &self,
        reports: Option<&'r LinkReports>,
        image: &ClusterImage,
    ) -> Cow<'r, LinkReports> {
        match reports {
            Some(reports) => Cow::Borrowed(reports),
            None => Cow::Owned(
                self.manager
                    .collect_reports(image, &self.link.name, &BTreeSet::new())
                    .await,
            ),
        }
    }

    /// Deletes the copies whose absence the source's coordinators confirm.
    async fn copy_deletions(
        &self,
        mut unmatched: UnmatchedCopies,
        reports: Option<&LinkReports>,
        outcome: &mut GroupSyncOutcome,
    ) -> OperationResult<()> {
        let mut groups = unmatched.groups();
        groups.retain(|group| self.selection.has_group(&group.group_id));
        for groups in groups.chunks(CHUNK) {
            let now_ms = wall_ms();
            let committed = self.client.group_offsets(groups).await?;
            let (source, image) = (self.client.metadata(None).await?, self.manager.image());
            let reports = self.reports_or_current(reports, &image).await;
            let round = GroupSyncRound {
                image: &image,
                source: &source,
                link: &self.link.name,
                reports: &reports,
                now_ms,
            };
            let mut deletions = Vec::new();
            for group in groups {
                let offsets = match committed.get(&group.group_id) {
                    Some(Ok(offsets)) => offsets.as_slice(),
                    Some(Err(error)) if error.is(ErrorCode::GroupIdNotFound) => &[],
                    Some(Err(error)) => {
                        outcome.notes.warnings.push(format!(
                            "group {:?}: its copied offsets may be outdated, because the source no longer returns them: {error}",
                            group.group_id
                        ));
                        continue;
                    }
                    None => continue,
                };
                deletions.extend(unmatched.plan_deletion(round, group, offsets));
            }
            self.store(deletions, outcome).await;
        }
        Ok(())
    }

    /// Sends imports to their coordinators, and returns how many succeeded.
    async fn store(&self, imports: Vec<ImportedGroup>, outcome: &mut GroupSyncOutcome) -> usize {
        let count = imports.len();
        let (errors, positions) = self.manager.import_and_report_groups(imports).await;
        outcome.positions.extend(positions);
        let is_complete = self.manager.image().mirrors.is_complete(&self.link.name);
        for (id, error) in &errors {
            match error {
                ErrorCode::InconsistentGroupProtocol | ErrorCode::GroupIdNotFound => {
                    let notes = if is_complete {
                        &mut outcome.notes.warnings
                    } else {
                        &mut outcome.notes.problems
                    };
                    notes.push(format!(
                        "group {id:?}: its offsets cannot be stored, because it is a share group in only one cluster; delete one of the two groups"
                    ));
                }
                error if error.is_retriable() => outcome.is_deferred = true,
                error => outcome
                    .notes
                    .problems
                    .push(format!("group {id:?}: its offsets cannot be stored: {error}")),
            }
        }
        count - errors.len()
    }
}
