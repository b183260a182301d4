//! Plans the changes that copy the source's ACLs.
//!
//! An ALLOW is copied only together with the DENYs that limit it. A link leaves alone the ACLs that concern only promoted
//! topics, and copies nothing that would give a principal the rights of this cluster's own users.

use std::collections::{BTreeMap, BTreeSet};

use kafka_client::{AclListing, ClusterMetadata};
use metadata::mirrors::MirrorLink;
use metadata::{ClusterImage, access};
use protocol::grpc::v1::{Acl, AclRecord, mirror_change::Change};
use security::Principal;
use security::acl::{AclBinding, NoAclPolicy, Operation, PatternType, Permission, ResourceType};

use super::access::AccessPlan;
use super::{GroupedMessages, LinkSelection};

/// The user whose DENY stands for a narrowed one. It keeps an ACL on the resources, which
/// `allow.everyone.if.no.acl.found` would open to everybody once their other ACLs are removed.
const PLACEHOLDER_USER: &str = "ottla-mirror-placeholder";

/// Whose resources an ACL concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AclScope {
    /// At least one that the link copies, or may copy later.
    Mirrored,
    /// Only promoted topics.
    Promoted,
    /// One topic or group that the link does not copy.
    Other,
}

/// The prefix of the names that a wildcard or prefixed ACL matches.
fn prefix_of(acl: &AclBinding) -> Option<&str> {
    match acl.pattern_type {
        PatternType::Prefixed => Some(&acl.resource_name),
        PatternType::Literal => (acl.resource_name == "*").then_some(""),
    }
}

pub(super) fn matching<'a>(
    topics: &'a BTreeSet<&'a str>,
    acl: &'a AclBinding,
) -> impl Iterator<Item = &'a str> {
    let prefix = prefix_of(acl);
    let from = topics.range(prefix.unwrap_or(&acl.resource_name)..).copied();
    from.take_while(move |name| {
        acl.resource_type == ResourceType::Topic
            && prefix.map_or(*name == acl.resource_name, |prefix| name.starts_with(prefix))
    })
}

/// Whether `outer` matches every resource that `inner` matches.
fn covers(outer: &AclBinding, inner: &AclBinding) -> bool {
    let name = prefix_of(inner).unwrap_or(&inner.resource_name);
    outer.resource_type == inner.resource_type
        && match prefix_of(outer) {
            Some(prefix) => name.starts_with(prefix),
            None => prefix_of(inner).is_none() && name == outer.resource_name,
        }
}

fn is_for_everybody(acl: &AclBinding) -> bool {
    acl.principal.as_str() == Principal::WILDCARD
}

/// Whether an ACL stops everybody from writing. That is how a Kafka topic is made read-only before a promotion, so it
/// must not follow the producers here.
fn blocks_all_writes(acl: &AclBinding) -> bool {
    (acl.resource_type, acl.operation, acl.permission)
        == (ResourceType::Topic, Operation::Write, Permission::Deny)
        && acl.host == "*"
        && is_for_everybody(acl)
}

fn operations_overlap(deny: &AclBinding, allow: &AclBinding) -> bool {
    [allow.operation, Operation::All].contains(&deny.operation)
        || allow.operation == Operation::All
        || allow.operation.implies(deny.operation)
}

/// Whether some client matches both ACLs, whoever is in which group.
fn principals_overlap(deny: &AclBinding, allow: &AclBinding) -> bool {
    is_for_everybody(deny) || is_for_everybody(allow) || allow.principal == deny.principal
}

/// The part of `deny` that may limit an ALLOW for the same resource. A DENY for everybody is narrowed, to leave this cluster's
/// other principals alone.
fn limit_of(deny: &AclBinding, allow: &AclBinding) -> Option<AclBinding> {
    let overlaps = operations_overlap(deny, allow);
    if is_for_everybody(deny) {
        overlaps.then(|| AclBinding {
            principal: allow.principal.clone(),
            ..deny.clone()
        })
    } else {
        // Any user may be in any group. The DENY is copied even without the claim, which may be set after a failover.
        let may_share_members = deny.principal.is_group() || allow.principal.is_group();
        (overlaps && (may_share_members || principals_overlap(deny, allow))).then(|| deny.clone())
    }
}

fn placeholder_of(deny: &AclBinding) -> AclBinding {
    AclBinding {
        principal: Principal::user(PLACEHOLDER_USER),
        ..deny.clone()
    }
}

fn makes_administrator(acl: &AclBinding) -> bool {
    (acl.resource_type, acl.permission) == (ResourceType::Cluster, Permission::Allow)
        && matches!(acl.operation, Operation::Alter | Operation::All)
        && !is_for_everybody(acl)
}

/// The ALLOWs of the principals that may alter this cluster.
fn administrator_allows(image: &ClusterImage) -> impl Iterator<Item = AclBinding> {
    let allows = || {
        image
            .acls
            .iter()
            .filter(|acl| acl.permission == Permission::Allow && !is_for_everybody(acl))
    };
    let administrators: BTreeSet<_> = allows()
        .filter(makes_administrator)
        .map(|acl| acl.principal)
        .collect();
    allows().filter(move |acl| administrators.contains(&acl.principal))
}

/// Whether `acl` is a DENY that certainly takes something away from one of the ALLOWs.
fn limits_any(acl: &AclBinding, allows: &[AclBinding]) -> bool {
    acl.permission == Permission::Deny
        && allows.iter().any(|allow| {
            (covers(allow, acl) || covers(acl, allow))
                && operations_overlap(acl, allow)
                && principals_overlap(acl, allow)
        })
}

/// Takes out of a source's ACLs the ALLOWs that a DENY for a group may limit, for a cluster in which that DENY would match
/// nobody. Returns their number.
pub fn withhold_unlimited_allows(acls: &mut Vec<AclBinding>) -> usize {
    let denials: Vec<_> = acls
        .iter()
        .filter(|acl| metadata::protection::denies_group(acl))
        .cloned()
        .collect();
    let before = acls.len();
    acls.retain(|acl| {
        let limits = |deny| (covers(acl, deny) || covers(deny, acl)) && operations_overlap(deny, acl);
        // An ALLOW for a group matches nobody either.
        acl.permission == Permission::Deny || acl.principal.is_group() || !denials.iter().any(limits)
    });
    before - acls.len()
}

/// Names the copied DENYs that were narrowed or limit an administrator, and the ACLs for groups if they have no effect here.
fn review_denials<'a>(image: &ClusterImage, copies: impl Iterator<Item = &'a AclBinding>) -> Vec<String> {
    let allows: Vec<_> = administrator_allows(image).collect();
    let mut warnings = GroupedMessages::default();
    for acl in copies {
        if acl.principal.is_group() && image.groups_claim().is_none() {
            warnings.add(acl, access::GROUP_ACLS_IGNORED);
        } else if limits_any(acl, &allows) {
            warnings.add(
                acl,
                "it also limits an administrator of this cluster, unless `super.users` lists that user",
            );
        } else if acl.principal.name() == PLACEHOLDER_USER {
            warnings.add(
                acl,
                "it stands for a DENY that was copied only for the principals that the source allows, because it would limit an \
                 administrator; to apply the original to rights that are granted here too, add it with `ottla acls add`",
            );
        }
    }
    warnings.into_lines()
}

/// The warnings about a link's copied DENYs. They need no source, so a failover can show them.
pub fn denial_warnings(image: &ClusterImage, link: &str) -> Vec<String> {
    let copies = image
        .mirrors
        .links
        .get(link)
        .into_iter()
        .flat_map(|link| &link.acls);
    review_denials(image, copies.filter(|acl| image.acls.contains(acl)))
}

struct AclPlanner<'a> {
    image: &'a ClusterImage,
    link: &'a MirrorLink,
    selection: &'a LinkSelection,
    source: BTreeSet<&'a AclBinding>,
    /// Whether this cluster was the primary before, so that the source has copies of its ACLs.
    is_reversed: bool,
    /// The link's unpromoted topics, including those that it is about to create.
    mirrored: BTreeSet<&'a str>,
    /// The promoted topics of all links, including deleted ones.
    promoted: BTreeSet<&'a str>,
    /// The topics of no link.
    own: BTreeSet<&'a str>,
    /// The principals with rights that do not come from the source.
    local_principals: BTreeSet<String>,
    warnings: GroupedMessages,
}

impl<'a> AclPlanner<'a> {
    /// A planner that knows this cluster's topics, and nothing of the source yet.
    fn new(image: &'a ClusterImage, name: &str, link: &'a MirrorLink, selection: &'a LinkSelection) -> Self {
        let mut planner = Self {
            image,
            link,
            selection,
            source: BTreeSet::new(),
            is_reversed: image.mirrors.has_demoted_topics(name),
            mirrored: BTreeSet::new(),
            promoted: link.deleted_topics.iter().map(String::as_str).collect(),
            own: BTreeSet::new(),
            local_principals: BTreeSet::new(),
            warnings: GroupedMessages::default(),
        };
        for topic in image.topics.values().filter(|topic| !topic.name.is_internal()) {
            let names = match image.mirrors.topics.get(&topic.id) {
                None => &mut planner.own,
                Some(mirror) if mirror.is_promoted() => &mut planner.promoted,
                Some(mirror) if mirror.link == name => &mut planner.mirrored,
                Some(_) => continue,
            };
            names.insert(topic.name.as_str());
        }
        planner
    }

    fn add_source(&mut self, source: &'a ClusterMetadata, acls: &'a AclListing) {
        let image = self.image;
        self.source = acls.bindings.iter().collect();
        for name in source.topics.keys().map(protocol::TopicName::as_str) {
            if self.selection.has_topic(name) && image.topic(name).is_none() && !self.promoted.contains(name)
            {
                self.mirrored.insert(name);
            }
        }
        let local = image.acls.iter().filter(|acl| {
            acl.permission == Permission::Allow
                && (acl.resource_type == ResourceType::Cluster
                    || !(self.source.contains(acl) || self.is_copy(acl)))
        });
        self.local_principals = local.map(|acl| acl.principal.to_string()).collect();
    }

    fn is_copy(&self, acl: &AclBinding) -> bool {
        self.image
            .mirrors
            .is_copied_from(acl, &self.link.source_cluster_id)
    }

    /// Whether a deleted link has left this prefix ACL with its promoted topics, which now belong to no link.
    fn is_from_earlier_wave(&self, acl: &AclBinding) -> bool {
        acl.pattern_type == PatternType::Prefixed
            && self.image.mirrors.orphaned_acls.contains_key(acl)
            && matching(&self.own, acl).next().is_some()
    }

    fn scope(&self, acl: &AclBinding) -> AclScope {
        let name = acl.resource_name.as_str();
        match acl.resource_type {
            _ if matching(&self.mirrored, acl).next().is_some() => AclScope::Mirrored,
            _ if matching(&self.promoted, acl).next().is_some() => AclScope::Promoted,
            _ if self.is_from_earlier_wave(acl) => AclScope::Promoted,
            _ if prefix_of(acl).is_some() => AclScope::Mirrored,
            ResourceType::Topic if self.image.topic(name).is_some() || !self.selection.has_topic(name) => {
                AclScope::Other
            }
            ResourceType::Group if !self.selection.has_group(name) => AclScope::Other,
            _ => AclScope::Mirrored,
        }
    }

    /// Whether an ACL could give its principal a delegation token of one of this cluster's own users.
    fn reaches_local_users(&self, acl: &AclBinding) -> bool {
        match (acl.permission, acl.resource_type) {
            (Permission::Allow, ResourceType::DelegationToken) => true,
            (Permission::Allow, ResourceType::User) => {
                prefix_of(acl).is_some()
                    || self.local_principals.contains(&acl.resource_name)
                    || self
                        .local_principals
                        .contains(&format!("User:{}", acl.resource_name))
            }
            _ => false,
        }
    }

    /// A reversed link's first sync may run before any topic is demoted.
    fn may_be_reversed(&self) -> bool {
        self.is_reversed || self.mirrored.is_empty()
    }

    /// This cluster's own ALLOWs on `*` for the principals that may alter it.
    fn administrator_acls(&self) -> Vec<AclBinding> {
        // A reversed link adopts this cluster's ACLs.
        let may_be_adopted = self.may_be_reversed();
        administrator_allows(self.image)
            .filter(|acl| prefix_of(acl) == Some(""))
            .filter(|acl| !self.is_copy(acl) || (may_be_adopted && self.source.contains(acl)))
            .collect()
    }

    /// Narrows a new wildcard or prefix DENY that would limit an administrator to the principals that the source admits.
    fn spare_administrators(&self, wanted: &mut BTreeSet<AclBinding>) {
        let own = self.administrator_acls();
        let broad: Vec<_> = wanted
            .iter()
            .filter(|deny| {
                prefix_of(deny).is_some() && limits_any(deny, &own) && !self.image.acls.contains(deny)
            })
            .cloned()
            .collect();
        let copies: Vec<_> = self.image.acls.iter().filter(|acl| self.is_copy(acl)).collect();
        for deny in broad {
            wanted.remove(&deny);
            let allows = self.source.iter().copied().chain(&copies);
            let allows = allows
                .filter(|acl| {
                    acl.permission == Permission::Allow && (covers(acl, &deny) || covers(&deny, acl))
                })
                .filter(|acl| !(is_for_everybody(&deny) && own.contains(acl)));
            wanted.extend(allows.filter_map(|allow| limit_of(&deny, allow)));
            if !wanted.contains(&deny) {
                wanted.insert(placeholder_of(&deny));
            }
        }
    }

    /// Leaves out the narrowed copies of this cluster's own DENYs, which a reversed link finds at its source. They would
    /// outlive their originals.
    fn drop_returning_denials(&self, planned: &mut BTreeSet<AclBinding>) {
        let originals = self.image.acls.iter().filter(|acl| {
            acl.permission == Permission::Deny && !self.source.contains(acl) && !self.is_copy(acl)
        });
        let mut narrowed = BTreeSet::new();
        for original in originals {
            let placeholder = placeholder_of(&original);
            let has_placeholder = self.source.contains(&placeholder);
            if has_placeholder && !self.image.acls.contains(&placeholder) {
                planned.remove(&placeholder);
            }
            let is_narrowed =
                has_placeholder || (self.may_be_reversed() && self.scope(&original) == AclScope::Other);
            if is_narrowed && is_for_everybody(&original) {
                narrowed.insert(placeholder);
            }
        }
        planned.retain(|acl| self.image.acls.contains(acl) || !narrowed.contains(&placeholder_of(acl)));
    }

    /// Leaves out the ALLOWs on `*` of a former standby's administrators. They would reach this cluster's other
    /// resources, and the next reversal would take the originals for copies.
    fn drop_standby_administrators(
        &mut self,
        wanted: &mut BTreeSet<AclBinding>,
        source: &ClusterMetadata,
        without_acl: NoAclPolicy,
    ) {
        // Before its topics are demoted, a reversed link finds this cluster's own topic ids at its source.
        let awaits_demotion = source
            .topics
            .values()
            .flatten()
            .filter_map(|topic| self.image.topics.get(&topic.id))
            .any(|topic| {
                self.own.contains(topic.name.as_str()) && self.selection.has_topic(topic.name.as_str())
            });
        if !self.is_reversed && !awaits_demotion {
            return;
        }
        let administrators = self.source.iter().filter(|acl| makes_administrator(acl));
        let administrators: BTreeSet<_> = administrators.map(|acl| &acl.principal).collect();
        for &acl in &self.source {
            if acl.permission == Permission::Allow
                && prefix_of(acl) == Some("")
                && administrators.contains(&acl.principal)
                && !self.image.acls.contains(acl)
                && wanted.remove(acl)
            {
                self.warnings.add(acl, "not copied back, because it belongs to an administrator of the other cluster; add it with `ottla acls add` if you need it");
                if without_acl == NoAclPolicy::Allow {
                    wanted.insert(AclBinding {
                        permission: Permission::Deny,
                        ..placeholder_of(acl)
                    });
                }
            }
        }
    }

    /// The source's ACLs for the link's resources.
    fn select(&mut self) -> BTreeSet<AclBinding> {
        let mut wanted = BTreeSet::new();
        for &acl in &self.source {
            let why = match self.scope(acl) {
                _ if acl.resource_type == ResourceType::Cluster => {
                    "ACLs on the cluster resource are not copied; add those that you need with `ottla acls add`"
                }
                _ if self.reaches_local_users(acl) => {
                    "not copied, because it would reach the delegation tokens of this cluster's own users; add it with `ottla acls add` \
                     if you need it"
                }
                AclScope::Other => continue,
                _ if blocks_all_writes(acl) => {
                    "not copied, because it would stop all producers after the promotion"
                }
                AclScope::Promoted => "not copied, because a promoted topic's ACLs belong to this cluster",
                AclScope::Mirrored => {
                    wanted.insert(acl.clone());
                    continue;
                }
            };
            if !self.image.acls.contains(acl) {
                self.warnings.add(acl, why);
            }
        }
        self.spare_administrators(&mut wanted);
        wanted
    }

    /// The DENYs that keep copied ALLOWs from reaching further than they do at the source.
    fn limits(&self, wanted: &BTreeSet<AclBinding>) -> BTreeSet<AclBinding> {
        let kept = self
            .link
            .acls
            .iter()
            .filter(|acl| self.scope(acl) == AclScope::Promoted && self.image.acls.contains(acl));
        let mut allows = BTreeMap::<_, Vec<_>>::new();
        for acl in wanted
            .iter()
            .chain(kept)
            .filter(|acl| acl.permission == Permission::Allow)
        {
            if let Some(prefix) = prefix_of(acl) {
                allows.entry((acl.resource_type, prefix)).or_default().push(acl);
            }
        }
        let mut limits = BTreeSet::new();
        for &deny in self
            .source
            .iter()
            .filter(|acl| acl.permission == Permission::Deny)
        {
            let (scope, name) = (self.scope(deny), deny.resource_name.as_str());
            // The topics of a later wave are made read-only in the same way.
            let is_write_block =
                blocks_all_writes(deny) && !self.own.contains(name) && !super::is_internal_topic(name);
            if scope == AclScope::Mirrored || is_write_block {
                continue;
            }
            let broader =
                (0..=name.len()).filter_map(|end| allows.get(&(deny.resource_type, name.get(..end)?)));
            // A right that a promoted topic has already is not taken away.
            let limited = broader
                .flatten()
                .filter(|allow| scope == AclScope::Other || !self.image.acls.contains(allow));
            limits.extend(limited.filter_map(|allow| limit_of(deny, allow)));
            if prefix_of(deny).is_some() && !self.image.acls.contains(deny) {
                // A narrower ALLOW matches no promoted topic, so it is limited on its own resources.
                let narrower = wanted
                    .iter()
                    .filter(|acl| acl.permission == Permission::Allow && covers(deny, acl));
                limits.extend(narrower.filter_map(|allow| {
                    Some(AclBinding {
                        pattern_type: allow.pattern_type,
                        resource_name: allow.resource_name.clone(),
                        ..limit_of(deny, allow)?
                    })
                }));
            }
        }
        limits
    }

    /// Whether a copied ACL that is not wanted any more is removed.
    fn is_removed(&self, acl: &AclBinding) -> bool {
        let (scope, is_at_source) = (self.scope(acl), self.source.contains(acl));
        if self.link.acls.contains(acl) {
            return scope != AclScope::Promoted && (acl.permission == Permission::Allow || !is_at_source);
        }
        // Another link may have copied it for topics that have become this cluster's own.
        let is_for_own_topics =
            matching(&self.own, acl).next().is_some() && matching(&self.mirrored, acl).next().is_none();
        acl.permission == Permission::Allow && scope == AclScope::Mirrored && !is_for_own_topics
    }

    /// Warns about an ACL that this cluster has after the changes.
    fn review(&mut self, acl: &AclBinding, is_wanted: bool) {
        let other = matching(&self.own, acl)
            .chain(matching(&self.promoted, acl))
            .next();
        let message = match other {
            Some(topic) if is_wanted => {
                let subject = format!("{acl}, which matches this cluster's own topic {topic}");
                return self.warnings.add(
                    subject,
                    "it follows the source, also for topics that the link does not copy",
                );
            }
            _ if is_wanted || self.source.contains(acl) => return,
            _ if self.is_copy(acl) && acl.permission == Permission::Allow => {
                "the source has revoked it, but it stays for resources that the link does not copy; remove it with `ottla acls remove`"
            }
            _ if matching(&self.mirrored, acl).next().is_some() => {
                "it applies to mirror topics, and the source does not have it"
            }
            _ => return,
        };
        self.warnings.add(acl, message);
    }
}

/// Plans to add the source's ACLs, and to remove the copies of those that it no longer has.
pub fn plan_acls(
    image: &ClusterImage,
    name: &str,
    selection: &LinkSelection,
    topics: &ClusterMetadata,
    source: &AclListing,
    without_acl: NoAclPolicy,
) -> AccessPlan {
    // A source without an authorizer says nothing about which ACLs should exist.
    let Some(link) = image.mirrors.links.get(name).filter(|_| source.has_authorizer) else {
        return AccessPlan::default();
    };
    let mut planner = AclPlanner::new(image, name, link, selection);
    planner.add_source(topics, source);
    for acl in &source.unsupported {
        planner
            .warnings
            .add(acl, "not copied, because Ottla cannot store this ACL");
    }
    let mut wanted = planner.select();
    planner.drop_standby_administrators(&mut wanted, topics, without_acl);
    let mut limits = planner.limits(&wanted);
    planner.drop_returning_denials(&mut wanted);
    planner.drop_returning_denials(&mut limits);
    let mut changes = Vec::new();
    for acl in wanted.union(&limits) {
        let is_adopted = planner.is_copy(acl) || (planner.is_reversed && wanted.contains(acl));
        if !image.acls.contains(acl) || (is_adopted && !link.acls.contains(acl)) {
            changes.push((acl.clone(), false));
        }
        planner.review(acl, true);
    }
    let known: BTreeSet<_> = image.acls.iter().chain(link.acls.iter().cloned()).collect();
    for acl in known
        .iter()
        .filter(|acl| !wanted.contains(acl) && !limits.contains(acl))
    {
        let exists = image.acls.contains(acl);
        if planner.is_copy(acl) && planner.is_removed(acl) {
            // The promoted topics keep their ALLOWs, so they keep their part of a DENY too.
            let protected =
                matching(&planner.promoted, acl).filter(|_| exists && acl.permission == Permission::Deny);
            changes.extend(protected.map(|topic| {
                (
                    AclBinding {
                        pattern_type: PatternType::Literal,
                        resource_name: topic.to_owned(),
                        ..acl.clone()
                    },
                    false,
                )
            }));
            changes.push((acl.clone(), true));
        } else if exists {
            planner.review(acl, false);
        }
    }
    // The changes may take several requests. In this order, no state in between allows what neither end allows.
    changes.sort_by_key(|(acl, removed)| match (acl.permission, removed) {
        (Permission::Deny, false) => 0,
        (Permission::Allow, false) => 1,
        (Permission::Allow, true) => 2,
        (Permission::Deny, true) => 3,
    });
    let changes = changes.into_iter().map(|(acl, removed)| {
        let acl = Some(access::acl_to_wire(&acl));
        Change::SyncAcl(AclRecord { acl, removed })
    });
    AccessPlan {
        changes: changes.collect(),
        warnings: [
            planner.warnings.into_lines(),
            review_denials(image, wanted.union(&limits)),
        ]
        .concat(),
    }
}

/// The copied ACLs that an operator has removed here. A failback removes them at the source too.
///
/// A DENY for a resource that the link does not copy is left out. Its copy only limited a broader ALLOW, but the original
/// protects data that is still at the source.
pub fn revoked_acls(image: &ClusterImage, name: &str, link: &MirrorLink) -> Vec<Acl> {
    let selection = LinkSelection::new(&link.settings).ok();
    let planner = selection
        .as_ref()
        .map(|selection| AclPlanner::new(image, name, link, selection));
    let is_for_link = |acl| {
        planner
            .as_ref()
            .is_some_and(|it| it.scope(acl) != AclScope::Other)
    };
    let removed = link.acls.iter().filter(|acl| !image.acls.contains(acl));
    let revoked = removed.filter(|&acl| acl.permission == Permission::Allow || is_for_link(acl));
    revoked.map(access::acl_to_wire).collect()
}

/// Points out the copied rights of the user as which the link logs in at the source.
pub fn link_user_warning(image: &ClusterImage, link: &str, user: &str) -> Option<String> {
    let principal = format!("User:{user}");
    let mut copied = image.mirrors.links.get(link)?.acls.iter();
    copied
        .any(|acl| acl.permission == Permission::Allow && acl.principal.as_str() == principal && image.acls.contains(acl))
        .then(|| format!(
            "the ACLs of the link's own user are copied too; unless the link will be reversed, remove those of {principal} with \
             `ottla acls remove` after the last promotion"
        ))
}
