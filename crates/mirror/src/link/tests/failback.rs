//! Tests for the changes since a failover that a failback repeats at the source.

use protocol::grpc::v1::MirrorLinkDescription;
use security::acl::Permission;

use super::*;

fn described(image: &ClusterImage) -> MirrorLinkDescription {
    let request = DescribeMirrorLinksRequest {
        include_topics: true,
        ..DescribeMirrorLinksRequest::default()
    };
    let link = ("old", &image.mirrors.links["old"]);
    describe_link(image, link, &LinkReports::default(), &request)
}

#[test]
fn only_copied_group_settings_that_differ_from_their_copies_are_repeated() {
    let workers = ConfigResource::Group("workers".to_owned());
    let copied = ["changed", "deleted", "unchanged"]
        .map(|key| mirrors::group_ownership_record("old", "workers", key, Some("1")));
    let current = [("changed", "2"), ("own", "3"), ("unchanged", "1")]
        .map(|(key, value)| records::config_record(&workers, key, Some(value)));
    let image = image(Some(9)).speculate(&[copied, current].concat()).unwrap();
    let changed = described(&image).changed_group_settings;
    let changed: Vec<_> = changed.iter().map(|it| (&*it.key, it.value.as_deref())).collect();
    assert_eq!(changed, [("changed", Some("2")), ("deleted", None)]);
}

#[test]
fn a_removed_denial_is_repeated_unless_it_protects_a_topic_that_was_not_copied() {
    let settings = MirrorLinkSettings {
        topics: "orders".to_owned(),
        ..MirrorLinkSettings::default()
    };
    let mut made = vec![mirrors::link_record(
        "old",
        &settings,
        &ClusterId::new("source").unwrap(),
        false,
    )];
    for (topic, user, is_kept) in [
        ("orders", "eve", false),
        ("orders", "bob", true),
        ("payroll", "eve", false),
    ] {
        let denial = access::acl_from_wire(&Acl {
            resource_type: 2,
            pattern_type: 3,
            resource_name: topic.to_owned(),
            principal: format!("User:{user}"),
            host: "*".to_owned(),
            operation: 3,
            permission: 2,
        })
        .unwrap();
        assert_eq!(denial.permission, Permission::Deny);
        made.push(mirrors::acl_ownership_record("old", &denial, false));
        made.extend(is_kept.then(|| access::acl_record(&denial)));
    }
    let revoked = described(&image(Some(9)).speculate(&made).unwrap()).revoked_acls;
    let revoked: Vec<_> = revoked
        .iter()
        .map(|acl| (&*acl.resource_name, &*acl.principal))
        .collect();
    assert_eq!(revoked, [("orders", "User:eve")]);
}
