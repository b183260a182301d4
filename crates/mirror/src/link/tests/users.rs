//! Tests for the users that a link removes.

use kafka_client::ScramUser;
use protocol::grpc::v1::MirrorDifferences;
use security::Principal;
use security::acl::{Authorizer, CLUSTER, Operation, PatternType, Permission, ResourceType};
use security::scram::{ScramCredential, ScramMechanism};

use super::*;
use crate::link::lost_source::has_lost_topics;
use crate::link::users::{ClusterLogins, UserPlan, plan_users, removed_users};

/// Gives the image the users `here`, and lets its link remember `shared`.
fn with_users(image: &ClusterImage, here: &[&str], shared: &[&str]) -> ClusterImage {
    let (mechanism, link) = (ScramMechanism::Sha512, &image.mirrors.links["old"]);
    let credential = ScramCredential::decoy(mechanism, "", None);
    let differences = MirrorDifferences {
        shared_users: shared.iter().map(|&user| user.to_owned()).collect(),
        ..MirrorDifferences::default()
    };
    let mut image = image
        .speculate(&[mirrors::differences_record("old", link, &differences)])
        .unwrap();
    image.scram_credentials = here
        .iter()
        .map(|&user| ((user.to_owned(), mechanism), credential.clone()))
        .collect();
    image
}

fn allow(
    image: &mut ClusterImage,
    user: &str,
    operation: Operation,
    resource_type: ResourceType,
    name: &str,
) {
    image.acls.insert(&AclBinding {
        resource_type,
        pattern_type: PatternType::Literal,
        resource_name: name.to_owned(),
        principal: Principal::user(user),
        host: "*".to_owned(),
        operation,
        permission: Permission::Allow,
    });
}

fn plan(image: &ClusterImage, source: &[&str], node_users: &[&str]) -> UserPlan {
    let authorizer = Authorizer {
        super_users: [Principal::user("admin")].into(),
        without_acl: NoAclPolicy::Reject,
    };
    let logins = ClusterLogins {
        authorizer: Some(Arc::new(authorizer)),
        node_users: node_users.iter().map(|&user| user.to_owned()).collect(),
    };
    let source = source.iter().map(|&user| ScramUser {
        name: user.to_owned(),
        mechanisms: [ScramMechanism::Sha256].into(),
    });
    plan_users(
        image,
        "old",
        Some("link"),
        &source.collect::<Vec<_>>(),
        false,
        &logins,
    )
}

#[test]
fn only_a_user_that_both_clusters_had_is_removed() {
    let image = with_users(
        &image(None),
        &["app", "leaver", "link", "own"],
        &["gone", "leaver"],
    );
    let expected = UserPlan {
        removed: vec!["leaver".to_owned()],
        shared: vec!["app".to_owned(), "leaver".to_owned()],
        ..UserPlan::default()
    };
    assert_eq!(
        plan(&image, &["app", "gone", "link", "only-there"], &[]),
        expected
    );
    assert_eq!(removed_users(&image, &image.mirrors.links["old"]), ["gone"]);
}

#[test]
fn the_logins_of_the_link_the_nodes_and_the_super_users_stay() {
    let users = ["admin", "link", "node-1", "node-2"];
    let mut image = with_users(&image(None), &users, &users);
    allow(
        &mut image,
        "node-2",
        Operation::ClusterAction,
        ResourceType::Cluster,
        CLUSTER,
    );
    let with_sasl = plan(&image, &[], &["node-1"]);
    let kept: Vec<_> = with_sasl.kept.iter().map(|(user, _)| user).collect();
    assert_eq!(kept, ["admin", "node-1", "node-2"]);
    assert!(with_sasl.removed.is_empty());
    assert_eq!(
        plan(&image, &[], &[]).removed,
        ["node-1", "node-2"],
        "the nodes use certificates"
    );
}

#[test]
fn a_user_stays_after_its_topic_has_been_promoted() {
    let users = ["leaver", "moved"];
    for (promoted_at, removed) in [(None, &users[..]), (Some(5), &["leaver"])] {
        let mut image = with_users(&image(promoted_at), &users, &users);
        allow(
            &mut image,
            "moved",
            Operation::Read,
            ResourceType::Topic,
            "orders",
        );
        assert_eq!(plan(&image, &[], &[]).removed, removed);
    }
}

#[test]
fn a_source_has_lost_its_data_only_if_none_of_the_mirrored_topics_is_left() {
    let (copied, recreated) = (
        source_topic(topic_id(), 1),
        source_topic(TopicId::from_slice(&[8; 16]).unwrap(), 1),
    );
    let has_lost = |promoted_at, topics: &[_]| has_lost_topics(&image(promoted_at), "old", &source(topics));
    assert!(has_lost(None, &[]) && has_lost(None, &[("orders", recreated)]));
    assert!(!has_lost(None, &[("orders", copied)]) && !has_lost(Some(5), &[]));
}
