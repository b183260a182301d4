//! The part of a link's sync that copies ACLs and quotas.

use std::time::Duration;

use metadata::configs::node_setting;
use mirror::client::ClusterMetadata;
use mirror::link::{LinkNotes, access};
use security::acl::NoAclPolicy;

use super::MirrorManager;
use super::link::RunningLink;
use super::sync::LinkSync;

const ADOPTION_TIMEOUT: Duration = Duration::from_secs(10);

impl MirrorManager {
    /// Marks this cluster's ACLs as copies before a reversal returns, so that a revocation right afterwards arrives too.
    /// After a failure, the link's next round does it or reports why it cannot.
    pub(super) async fn adopt_access(&self, name: &str) {
        let image = self.image();
        let copy = async {
            let link = RunningLink::new(name, image.mirrors.links.get(name)?);
            let sync = LinkSync::new(self, &link).await.ok()?;
            let source = sync.client.metadata(None).await.ok()?;
            Some(sync.copy_access(&source).await.problems.is_empty())
        };
        if !matches!(tokio::time::timeout(ADOPTION_TIMEOUT, copy).await, Ok(Some(true))) {
            tracing::warn!(
                link = name,
                "cannot copy the source's ACLs after the demotion; retrying"
            );
        }
    }
}

impl LinkSync<'_> {
    /// Copies ACLs and quotas, unless the link skips them.
    pub(super) async fn copy_access(&self, source: &ClusterMetadata) -> LinkNotes {
        let (image, settings) = (self.manager.image(), &self.link.settings);
        let mut notes = LinkNotes::default();
        let link = &self.link.name;
        let mut plans = Vec::new();
        if !settings.skip_acls {
            let is_open: bool = node_setting(
                &image,
                &self.manager.broker.node_defaults,
                "allow.everyone.if.no.acl.found",
            );
            let without_acl = if is_open {
                NoAclPolicy::Allow
            } else {
                NoAclPolicy::Reject
            };
            let listed = self.client.acls().await;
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
            let plan = match plan {
                Ok(plan) => plan,
                Err(error) => {
                    notes.problems.push(format!(
                        "cannot read the source's {what}: {error}; a link with {flag} leaves them out"
                    ));
                    continue;
                }
            };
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
