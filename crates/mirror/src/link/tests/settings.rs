//! Tests for the settings that a link copies, and for the differences that it names.

use kafka_client::{BrokerError, ClientError, ScramUser};
use kafka_protocol::messages::ApiKey;
use metadata::configs::{DEAD_LETTER_TOPIC_KEY, NodeDefaults, PINNED_DEFAULTS_KEY};
use protocol::ErrorCode;
use protocol::grpc::v1::{MirrorDifferenceKind, MirrorDifferences};
use security::scram::ScramMechanism;

use super::*;
use crate::link::differences::{Differences, describe_differences};
use crate::link::group_settings::GroupSettingsPlanner;

const ISOLATION: &str = "share.isolation.level";
const VALIDATION: &str = "confluent.value.schema.validation";

fn with_setting(image: &ClusterImage, resource: &ConfigResource, key: &str, value: &str) -> ClusterImage {
    image
        .speculate(&[records::config_record(resource, key, Some(value))])
        .unwrap()
}

fn lines(image: &ClusterImage, stored: &MirrorDifferences, is_complete: bool) -> Vec<String> {
    describe_differences(image, &NodeDefaults::default(), stored, is_complete)
}

fn entries(configs: &[(&str, &str, ConfigSource)]) -> Vec<ConfigEntry> {
    let entries = configs.iter().map(|&(name, value, source)| ConfigEntry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        source,
    });
    entries.collect()
}

#[test]
fn a_groups_settings_are_copied_kept_or_named() {
    let workers = ConfigResource::Group("workers".to_owned());
    let image = with_setting(&image(None), &workers, ISOLATION, "read_uncommitted");
    let image = with_setting(&image, &workers, "share.session.timeout.ms", "50000");
    let owned = mirrors::group_ownership_record("old", "workers", "share.session.timeout.ms", Some("50000"));
    let image = image.speculate(&[owned]).unwrap();
    let settings = MirrorLinkSettings {
        topics: "orders".to_owned(),
        ..MirrorLinkSettings::default()
    };
    let selection = LinkSelection::new(&settings).unwrap();
    let mut planner = GroupSettingsPlanner::new(&image, "old", &selection).unwrap();
    let source = [
        (DEAD_LETTER_TOPIC_KEY, "dlq.orders"),
        (ISOLATION, "read_committed"),
        ("vendor.key", "1"),
    ];
    let source = source.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let change = planner.plan("workers", &Ok(source.into())).unwrap();
    let planned: Vec<_> = change
        .configs
        .iter()
        .map(|it| (it.key.as_str(), it.value.as_deref()))
        .collect();
    assert_eq!(
        planned,
        [
            (DEAD_LETTER_TOPIC_KEY, Some("dlq.orders")),
            ("share.session.timeout.ms", None)
        ]
    );

    // An unreadable group keeps its copies, and Kafka 3 has no group settings.
    for (group, code) in [
        ("workers", ErrorCode::GroupAuthorizationFailed),
        ("old", ErrorCode::InvalidRequest),
    ] {
        assert_eq!(planner.plan(group, &Err(BrokerError::new(code, ""))), None);
    }
    let found = lines(&image, &planner.differences.into_stored(), false);
    let expected = [
        "allow DescribeConfigs",
        "keeps the value that was set here",
        "dead-letter topic dlq.orders",
        "vendor.key=1",
    ];
    assert_eq!(found.len(), expected.len(), "{found:?}");
    for (line, text) in found.iter().zip(expected) {
        assert!(
            line.starts_with("group \"workers\": ") && line.contains(text),
            "{line}"
        );
    }
}

#[test]
fn only_selected_groups_that_may_have_settings_are_read() {
    let copied = mirrors::group_ownership_record("old", "app-hidden", ISOLATION, Some("read_committed"));
    let image = image(None).speculate(&[copied]).unwrap();
    let settings = MirrorLinkSettings {
        groups: "app-.*".to_owned(),
        ..MirrorLinkSettings::default()
    };
    let selection = LinkSelection::new(&settings).unwrap();
    let planner = GroupSettingsPlanner::new(&image, "old", &selection).unwrap();
    let groups = [
        ("app-classic", GroupType::Classic),
        ("app-share", GroupType::Share),
        ("other", GroupType::Share),
    ];
    let groups = groups.map(|(id, group_type)| GroupListing {
        group_id: id.to_owned(),
        group_type,
        protocol_type: String::new(),
        state: "Empty".to_owned(),
    });
    let configured = ["app-future", "other"].map(str::to_owned).into();
    assert_eq!(
        planner.groups_to_read(Some(configured), &groups),
        ["app-future", "app-hidden"]
    );
    assert_eq!(planner.groups_to_read(None, &groups), ["app-hidden", "app-share"]);
}

#[test]
fn the_defaults_of_the_sources_policy_stay_defaults_also_if_they_are_overridden() {
    let list = "compression.type=zstd;flush.ms=3;overridden.retention.ms=5";
    let source = entries(&[
        ("compression.type", "zstd", ConfigSource::Topic),
        ("flush.ms", "3", ConfigSource::Topic),
        ("retention.ms", "6", ConfigSource::Topic),
        (PINNED_DEFAULTS_KEY, list, ConfigSource::Default),
    ]);
    let image = image(None);
    let planned = |image: &ClusterImage, topic: &str, key: &str| {
        let change =
            TopicPlanner::new(image, false).plan(&name(topic), &source_topic(topic_id(), 1), &source);
        change?.configs.into_iter().find(|it| it.key == key)?.value
    };
    assert_eq!(
        planned(&image, "new", "compression.type").as_deref(),
        Some("zstd")
    );
    assert_eq!(planned(&image, "new", PINNED_DEFAULTS_KEY).as_deref(), Some(list));

    // This cluster's operator has overridden a key that is copied only once.
    let orders = ConfigResource::Topic(name("orders"));
    let image = with_setting(&image, &orders, "flush.ms", "3");
    let image = with_setting(&image, &orders, PINNED_DEFAULTS_KEY, "overridden.flush.ms=3");
    assert_eq!(
        planned(&image, "orders", PINNED_DEFAULTS_KEY),
        Some(list.replace("flush", "overridden.flush"))
    );
}

#[test]
fn the_sources_defaults_are_marked_as_pinned_from_level_17() {
    let source = entries(&[
        ("cleanup.policy", "delete", ConfigSource::Default),
        ("max.message.bytes", "9000", ConfigSource::Topic),
        // The source was a standby itself.
        ("retention.ms", "5", ConfigSource::Topic),
        (PINNED_DEFAULTS_KEY, "retention.ms=5", ConfigSource::Default),
    ]);
    let image = image(None);
    let change =
        TopicPlanner::new(&image, false).plan(&name("orders"), &source_topic(topic_id(), 1), &source);
    let marks = change
        .unwrap()
        .configs
        .into_iter()
        .find(|it| it.key == PINNED_DEFAULTS_KEY);
    assert_eq!(
        marks.unwrap().value.as_deref(),
        Some("cleanup.policy=delete;retention.ms=5")
    );
}

#[test]
fn a_difference_is_named_until_the_operator_ends_it() {
    let image = image(None);
    let source = entries(&[
        (VALIDATION, "true", ConfigSource::Topic),
        ("ottla.iceberg.mode", "json", ConfigSource::Topic),
    ]);
    let mut planner = TopicPlanner::new(&image, false);
    assert_eq!(
        planner.plan(&name("orders"), &source_topic(topic_id(), 1), &source),
        None
    );
    let mut differences = planner.into_differences();
    let brokers = entries(&[("log.retention.ms", "5", ConfigSource::Broker)]);
    differences.compare_brokers(&image, &NodeDefaults::default(), &brokers);
    let shop = ScramUser {
        name: "shop".to_owned(),
        mechanisms: vec![ScramMechanism::Sha512],
    };
    differences.compare_users(&image, &[shop]);
    differences.note(MirrorDifferenceKind::Access, "an ACL is not copied");
    let stored = differences.into_stored();
    assert_eq!(
        [false, true].map(|is_complete| lines(&image, &stored, is_complete).len()),
        [5, 4]
    );

    let image = with_setting(&image, &ConfigResource::Topic(name("orders")), VALIDATION, "TRUE");
    let image = with_setting(&image, &ConfigResource::ClusterDefault, "log.retention.ms", "5");
    let left = lines(&image, &stored, true);
    assert!(
        left.len() == 2
            && left[0].starts_with("topic orders: ottla.iceberg.mode=json")
            && left[1].starts_with("user \"shop\""),
        "{left:?}"
    );

    // A failed read ends nothing.
    let mut next = Differences::default();
    let denied = ClientError::Rejected {
        api: ApiKey::DescribeUserScramCredentials,
        error: BrokerError::new(ErrorCode::ClusterAuthorizationFailed, ""),
    };
    next.on_unread(MirrorDifferenceKind::User, "SCRAM users", &denied, &stored);
    assert!(!next.needs_retry);
    let found = lines(&image, &next.into_stored(), false);
    assert!(
        found[0].contains("allow the link's user") && found[1] == left[1],
        "{found:?}"
    );
}

#[test]
fn many_differences_take_little_space_and_hide_no_other_kind() {
    let mut differences = Differences::default();
    for index in 0..50_000 {
        let (group, message) = (format!("group-{index:0100}"), format!("reason {}", index % 100));
        differences.add(MirrorDifferenceKind::Group, &group, None, &message);
    }
    differences.note(MirrorDifferenceKind::Access, "an ACL is not copied");
    let stored = differences.into_stored();
    let names = stored.entries.iter().flat_map(|entry| &entry.names);
    assert!(names.map(String::len).sum::<usize>() <= 16 << 10);
    let found = lines(&image(None), &stored, false);
    assert!(found[0].ends_with("and 493 more: reason 0"), "{}", found[0]);
    assert!(found[20].starts_with("80 more: ") && found[21..] == ["an ACL is not copied"]);

    // While the source cannot be read, no round changes the metadata.
    let mut next = Differences::default();
    next.keep(MirrorDifferenceKind::Group, &stored);
    assert_eq!(next.into_stored().entries, stored.entries[..20]);
}
