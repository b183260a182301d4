//! Keeps a link's copies from being more open than they are at the source.

use std::time::Duration;

use kafka_client::{AclListing, ClientError, ClusterMetadata, ConfigEntry, KafkaClient};
use metadata::configs::{GROUPS_CLAIM_KEY, node_keys, node_setting};
use metadata::protection::{OriginalProtection, denies_group};
use metadata::{ConfigResource, records};
use mirror::check::STANDARD_AUTHORIZERS;
use mirror::link::access::withhold_unlimited_allows;
use protocol::ErrorCode;
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, ConfigOp, MirrorLinkSettings,
};
use security::acl::NoAclPolicy;
use tokio::time::Instant;

use super::sync::LinkSync;
use super::sync_settings::broker_settings;
use super::{MirrorManager, MirrorOperationError, OperationResult};

const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);

fn is_denied(error: &ClientError) -> bool {
    matches!(error, ClientError::Rejected { error, .. } if error.is(ErrorCode::ClusterAuthorizationFailed))
}

/// Whether a broker with these settings has a plugin as its authorizer.
fn has_other_authorizer(settings: &[ConfigEntry]) -> bool {
    let class = ConfigEntry::value_of(settings, node_keys::AUTHORIZER_CLASS_NAME.name).map(str::trim);
    class.is_some_and(|class| !class.is_empty() && !STANDARD_AUTHORIZERS.contains(&class))
}

/// Whether a link copies the same topics and ACLs with its `new` settings, as after a change of its login or its rate.
pub(super) fn copies_the_same(old: &MirrorLinkSettings, new: &MirrorLinkSettings) -> bool {
    (&old.topics, &old.exclude_topics, old.skip_acls, &old.reversal)
        == (&new.topics, &new.exclude_topics, new.skip_acls, &new.reversal)
}

impl MirrorManager {
    /// What this cluster does about a resource without ACLs. `None` if it has no authorizer.
    pub(super) fn without_acl(&self) -> Option<NoAclPolicy> {
        let (image, node) = (self.image(), &self.broker.node_defaults);
        let class = node.value(node_keys::AUTHORIZER_CLASS_NAME.name);
        let is_open: bool = node_setting(&image, node, node_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND);
        class.filter(|class| !class.trim().is_empty()).map(|_| {
            if is_open {
                NoAclPolicy::Allow
            } else {
                NoAclPolicy::Reject
            }
        })
    }

    /// Fails if this cluster's authorizer, or the lack of one, would admit clients that the source keeps out.
    pub(super) async fn check_new_readers(
        &self,
        client: &KafkaClient,
        source: &ClusterMetadata,
        skips_acls: bool,
    ) -> OperationResult<()> {
        let without_acl = self.without_acl();
        if without_acl == Some(NoAclPolicy::Reject) {
            return Ok(());
        }
        let (has_acls, copies_acls) = match client.acls().await {
            Ok(listing) if !listing.has_authorizer => return Ok(()),
            Ok(listing) => (
                !listing.bindings.is_empty() || !listing.unsupported.is_empty(),
                !skips_acls,
            ),
            // Only an authorizer denies a request.
            Err(error) if is_denied(&error) => (true, false),
            Err(error) => return Err(error.into()),
        };
        let settings = broker_settings(client, source).await.unwrap_or_default();
        let is_open = ConfigEntry::value_of(&settings, node_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name)
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
        let protection = OriginalProtection {
            enforces_acls: has_acls || !is_open,
            closes_unlisted: !is_open,
            // The link copies the claim, or else no ALLOW that depends on it.
            groups_claim: None,
        };
        let mut checked = protection.check_copy("the source", &self.image(), without_acl);
        if checked.is_ok() && has_acls && !copies_acls {
            checked = Err("this cluster lets everybody use a topic without ACLs, and the link would not copy the source's; leave \
                           out --skip-acls, and give the link's user Describe on the source cluster"
                .to_owned());
        }
        checked.map_err(|why| {
            MirrorOperationError::Rejected(format!(
                "{why}. To copy the records anyway, and let more clients read them, pass --accept-new-readers"
            ))
        })
    }
}

impl LinkSync<'_> {
    /// Makes the source's DENYs for groups apply here, by copying its groups claim. If that is not possible, it takes the
    /// ALLOWs that they limit out of `acls`, and returns the problem.
    pub(super) async fn keep_group_denials(
        &self,
        source: &ClusterMetadata,
        acls: &mut AclListing,
    ) -> Result<Option<String>, ClientError> {
        if self.manager.image().groups_claim().is_some() || !acls.bindings.iter().any(denies_group) {
            return Ok(None);
        }
        let why = match broker_settings(&self.client, source).await {
            Ok(settings) => match ConfigEntry::value_of(&settings, GROUPS_CLAIM_KEY) {
                None if has_other_authorizer(&settings) => {
                    "the source's authorizer may know groups without a claim".to_owned()
                }
                // Those DENYs match nobody at the source either.
                None => return Ok(None),
                Some(claim) => match self.copy_groups_claim(claim).await {
                    Ok(()) => return Ok(None),
                    Err(why) => format!("its claim {claim:?} is not copied, because {why}"),
                },
            },
            Err(error) if is_denied(&error) => {
                "the link's user needs DescribeConfigs on the source cluster to read its claim".to_owned()
            }
            Err(error) => return Err(error),
        };
        let count = withhold_unlimited_allows(&mut acls.bindings);
        Ok((count > 0).then(|| format!(
            "{count} ALLOWs are withheld, because the source's DENYs for groups would match nobody here: {why}; run `ottla \
             configs alter --cluster --set {GROUPS_CLAIM_KEY}=CLAIM`"
        )))
    }

    async fn copy_groups_claim(&self, claim: &str) -> Result<(), String> {
        let image = self.manager.image();
        // The claim would bring them to life, which could admit clients or lock an administrator out.
        let is_copy = |acl: &_| image.mirrors.links.values().any(|link| link.acls.contains(acl));
        if image
            .acls
            .iter()
            .any(|acl| acl.principal.is_group() && !is_copy(&acl))
        {
            return Err("this cluster has ACLs for groups of its own".to_owned());
        }
        let (kind, resource_name) = records::resource_to_record(&ConfigResource::ClusterDefault);
        let request = AlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: kind.into(),
                resource_name,
                configs: vec![AlterConfig {
                    key: GROUPS_CLAIM_KEY.to_owned(),
                    op: ConfigOp::Set.into(),
                    value: Some(claim.to_owned()),
                }],
            }],
            ..AlterConfigsRequest::default()
        };
        let controller = &self.manager.broker.controller;
        let reply = controller
            .alter_configs(request, Instant::now() + CLAIM_TIMEOUT)
            .await;
        let results = reply.map_err(|error| error.to_string())?.resources.into_iter();
        if let Some(error) = results
            .filter_map(|result| result.error)
            .find(|error| error.code != 0)
        {
            return Err(error.message);
        }
        tracing::info!(
            link = self.link.name,
            claim,
            "the mirror link has copied {GROUPS_CLAIM_KEY}"
        );
        Ok(())
    }
}
