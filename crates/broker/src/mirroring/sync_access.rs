//! The part of a link's sync that copies ACLs and quotas.

use std::time::Duration;

use kafka_client::{ClientError, ClusterMetadata};
use mirror::link::differences::describe_differences;
use mirror::link::lost_source::LostTopics;
use mirror::link::{LinkNotes, abridged, access};
use protocol::grpc::v1::{AccessAdoption, MirrorDifferences};
use tokio::time::{Instant, timeout_at};

use super::link::RunningLink;
use super::sync::LinkSync;
use super::{MirrorManager, MirrorOperationError, OperationResult};

const ADOPTION_TIMEOUT: Duration = Duration::from_secs(10);

impl MirrorManager {
    /// Marks this cluster's ACLs, quotas and group settings as copies before a reversal returns, so that a change right
    /// afterwards arrives too.
    /// Returns what the operator must know if that fails or is skipped.
    pub(super) async fn adopt_access(&self, name: &str) -> AccessAdoption {
        let mut notes = LinkNotes::default();
        match tokio::time::timeout(ADOPTION_TIMEOUT, self.try_adoption(name)).await {
            Ok(Ok(copied)) => notes = copied,
            Ok(Err(error)) => notes.problems.push(error.to_string()),
            Err(_) => notes
                .problems
                .push(format!("copying them took more than {ADOPTION_TIMEOUT:?}")),
        }
        AccessAdoption {
            problems: abridged(notes.problems),
            warnings: abridged(notes.warnings),
        }
    }

    async fn try_adoption(&self, name: &str) -> OperationResult<LinkNotes> {
        let (image, groups_deadline) = (self.image(), Instant::now() + ADOPTION_TIMEOUT / 2);
        let link = image.mirrors.links.get(name);
        let link = link
            .ok_or_else(|| MirrorOperationError::Rejected(format!("mirror link {name:?} does not exist")))?;
        if link.paused {
            return Err(MirrorOperationError::Rejected(format!(
                "the link is paused; run `ottla mirror resume {name}`"
            )));
        }
        let mut notes = LinkNotes::default();
        for (is_skipped, warning) in [
            (
                link.settings.skip_acls,
                "ACLs do not follow the source, because the link has --skip-acls",
            ),
            (
                link.settings.skip_quotas,
                "quotas do not follow the source, because the link has --skip-quotas",
            ),
            (
                !image.mirrors.has_demoted_topics(name),
                "existing ACLs and quotas do not follow the source, because no topic was demoted",
            ),
        ] {
            notes.warnings.extend(is_skipped.then(|| warning.to_owned()));
        }
        let link = RunningLink::new(name, link);
        let sync = LinkSync::new(self, &link).await?;
        let source = sync.client.metadata(None).await?;
        notes.extend(sync.copy_access(&source).await);
        // A reversal does not fail for the groups' settings, because the link's next round adopts them too.
        let last = MirrorDifferences::default();
        if let Ok(Ok(kept)) = timeout_at(groups_deadline, sync.copy_group_settings(false, &last)).await {
            let node = &self.broker.node_defaults;
            notes.warnings.extend(describe_differences(
                &self.image(),
                node,
                &kept.into_stored(),
                false,
            ));
        }
        Ok(notes)
    }
}

impl LinkSync<'_> {
    /// Copies ACLs and quotas, unless the link skips them.
    pub(super) async fn copy_access(&self, source: &ClusterMetadata) -> LinkNotes {
        let (image, settings) = (self.manager.image(), &self.link.settings);
        let mut notes = LinkNotes::default();
        let link = &self.link.name;
        let lost = LostTopics::of(&image, link, source);
        notes.warnings.extend(lost.as_ref().map(LostTopics::warning));
        let mut plans = Vec::new();
        if !settings.skip_acls {
            let without_acl = self.manager.without_acl().unwrap_or_default();
            let listed = async {
                let mut acls = self.client.acls().await?;
                notes
                    .problems
                    .extend(self.keep_group_denials(source, &mut acls).await?);
                Ok::<_, ClientError>(acls)
            };
            let listed = listed.await;
            // This image has a claim that was just copied.
            let image = self.manager.image();
            if listed.as_ref().is_ok_and(|acls| !acls.has_authorizer)
                && image.mirrors.has_demoted_topics(link)
                && image.acls.iter().next().is_some()
            {
                notes
                    .warnings
                    .push("ACLs do not follow the source, because it has no authorizer".to_owned());
            }
            plans.push((
                "ACLs",
                "--skip-acls",
                listed
                    .map(|acls| access::plan_acls(&image, link, &self.selection, source, &acls, without_acl)),
            ));
        }
        if !settings.skip_quotas {
            let listed = self.client.quotas().await;
            plans.push((
                "quotas",
                "--skip-quotas",
                listed.map(|quotas| access::plan_quotas(&image, link, &quotas)),
            ));
        }
        for (what, flag, plan) in plans {
            let mut plan = match plan {
                Ok(plan) => plan,
                Err(error) => {
                    notes.problems.push(format!(
                        "cannot read the source's {what}: {error}; a link with {flag} leaves them out"
                    ));
                    continue;
                }
            };
            if let Some(lost) = &lost {
                lost.keep_copies(&mut plan);
            }
            notes.warnings.extend(plan.warnings);
            match self.manager.alter(&self.link.name, plan.changes, false).await {
                Ok(results) => {
                    let rejected = results.into_iter().filter(|result| result.code != 0);
                    notes.warnings.extend(
                        rejected.map(|result| format!("one of the {what} is not copied: {}", result.message)),
                    );
                }
                Err(error) => notes
                    .problems
                    .push(format!("cannot store the source's {what}: {error}")),
            }
        }
        let user = self.client.settings().user();
        notes
            .warnings
            .extend(user.and_then(|user| access::link_user_warning(&self.manager.image(), link, user)));
        notes
    }
}
