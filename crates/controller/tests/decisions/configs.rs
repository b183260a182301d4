//! Tests for dynamic configuration and its effects on partitions.

use controller::decisions;
use metadata::ConfigResource;
use protocol::{
    ErrorCode,
    grpc::v1::{AlterConfig, AlterConfigsRequest, AlterConfigsResource, ConfigOp, ConfigResourceType},
};

use super::cluster::{Cluster, b, code};

fn change(key: &str, op: ConfigOp, value: Option<&str>) -> AlterConfig {
    AlterConfig {
        key: key.to_owned(),
        op: op.into(),
        value: value.map(str::to_owned),
    }
}

fn resource(kind: ConfigResourceType, name: &str, configs: Vec<AlterConfig>) -> AlterConfigsResource {
    AlterConfigsResource {
        resource_type: kind.into(),
        resource_name: name.to_owned(),
        configs,
    }
}

fn alter(cluster: &mut Cluster, resources: Vec<AlterConfigsResource>, replace_all: bool) -> Vec<ErrorCode> {
    let request = AlterConfigsRequest {
        resources,
        validate_only: false,
        replace_all,
        policy: None,
    };
    let outcome = decisions::alter_configs(cluster.view(), &request);
    let results = cluster.commit(outcome);
    results.iter().map(|result| code(result.error.as_ref())).collect()
}

fn topic(name: &str, configs: Vec<AlterConfig>) -> Vec<AlterConfigsResource> {
    vec![resource(ConfigResourceType::Topic, name, configs)]
}

#[test]
fn keys_are_set_deleted_extended_and_replaced() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    cluster.create("t", &[1], &[]);
    let t = ConfigResource::Topic("t".parse().expect("valid"));
    let set = vec![
        change("retention.ms", ConfigOp::Set, Some("5")),
        change("cleanup.policy", ConfigOp::Append, Some("compact")),
    ];
    assert_eq!(alter(&mut cluster, topic("t", set), false), [ErrorCode::None]);
    assert_eq!(cluster.image.config(&t, "retention.ms"), Some("5"));
    assert_eq!(cluster.image.config(&t, "cleanup.policy"), Some("delete,compact"));
    let less = vec![change("cleanup.policy", ConfigOp::Subtract, Some("delete"))];
    assert_eq!(alter(&mut cluster, topic("t", less), false), [ErrorCode::None]);
    assert_eq!(cluster.image.config(&t, "cleanup.policy"), Some("compact"));
    let replace = vec![change("segment.ms", ConfigOp::Set, Some("9"))];
    assert_eq!(alter(&mut cluster, topic("t", replace), true), [ErrorCode::None]);
    assert_eq!(cluster.image.config(&t, "retention.ms"), None);
    assert_eq!(cluster.image.config(&t, "segment.ms"), Some("9"));
    let gone = vec![change("segment.ms", ConfigOp::Delete, None)];
    assert_eq!(alter(&mut cluster, topic("t", gone), false), [ErrorCode::None]);
    assert!(!cluster.image.configs.contains_key(&t));
}

#[test]
fn an_invalid_change_is_rejected_atomically() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    cluster.create("t", &[1], &[]);
    let good = || change("retention.ms", ConfigOp::Set, Some("5"));
    for (bad, expected) in [
        (
            change("retention", ConfigOp::Set, Some("5")),
            ErrorCode::InvalidConfig,
        ),
        (
            change("segment.bytes", ConfigOp::Set, Some("x")),
            ErrorCode::InvalidConfig,
        ),
        (
            change("segment.bytes", ConfigOp::Append, Some("1")),
            ErrorCode::InvalidConfig,
        ),
        (
            change("segment.bytes", ConfigOp::Set, None),
            ErrorCode::InvalidRequest,
        ),
        (good(), ErrorCode::InvalidRequest),
    ] {
        assert_eq!(
            alter(&mut cluster, topic("t", vec![good(), bad]), false),
            [expected]
        );
    }
    assert!(cluster.image.configs.is_empty());
    let kinds = vec![
        resource(ConfigResourceType::Topic, "nope", vec![good()]),
        resource(ConfigResourceType::Unspecified, "t", vec![good()]),
        resource(ConfigResourceType::Broker, "x", vec![good()]),
        resource(
            ConfigResourceType::Broker,
            "1",
            vec![change("node.id", ConfigOp::Set, Some("3"))],
        ),
        resource(ConfigResourceType::Broker, "1", vec![]),
    ];
    assert_eq!(
        alter(&mut cluster, kinds, false),
        [
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidRequest,
            ErrorCode::InvalidConfig,
            ErrorCode::InvalidRequest,
        ]
    );
    let dynamic = vec![
        resource(
            ConfigResourceType::Broker,
            "1",
            vec![change("log.retention.ms", ConfigOp::Set, Some("3"))],
        ),
        resource(
            ConfigResourceType::Broker,
            "",
            vec![change("log.retention.ms", ConfigOp::Set, Some("4"))],
        ),
    ];
    assert_eq!(
        alter(&mut cluster, dynamic, false),
        [ErrorCode::None, ErrorCode::None]
    );
    let broker = ConfigResource::Broker(b(1));
    assert_eq!(cluster.image.config(&broker, "log.retention.ms"), Some("3"));
}

#[test]
fn group_timeouts_must_be_within_the_limits() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let session = "consumer.session.timeout.ms";
    let mut set = |key, value| {
        let change = change(key, ConfigOp::Set, Some(value));
        alter(
            &mut cluster,
            vec![resource(ConfigResourceType::Group, "g", vec![change])],
            false,
        )
    };
    assert_eq!(set(session, "50000"), [ErrorCode::None]);
    for (key, bad) in [
        (session, "1000"),
        (session, "soon"),
        ("consumer.heartbeat.interval.ms", "60000"),
        ("retention.ms", "1"),
    ] {
        assert_eq!(set(key, bad), [ErrorCode::InvalidConfig], "{key}={bad}");
    }
    let group = ConfigResource::Group("g".to_owned());
    assert_eq!(cluster.image.config(&group, session), Some("50000"));
    let nameless = resource(
        ConfigResourceType::Group,
        "",
        vec![change(session, ConfigOp::Delete, None)],
    );
    assert_eq!(
        alter(&mut cluster, vec![nameless], false),
        [ErrorCode::InvalidRequest]
    );
    // Replacing the configuration with an empty one removes the value.
    let nothing = resource(ConfigResourceType::Group, "g", vec![]);
    assert_eq!(alter(&mut cluster, vec![nothing], true), [ErrorCode::None]);
    assert_eq!(cluster.image.config(&group, session), None);
}

#[test]
fn subscriptions_are_limited_in_number_and_in_the_length_of_their_names() {
    let set = |cluster: &mut Cluster, kind, name: &str, key, value| {
        alter(
            cluster,
            vec![resource(
                kind,
                name,
                vec![change(key, ConfigOp::Set, Some(value))],
            )],
            false,
        )[0]
    };
    let subscribe = |cluster: &mut Cluster, name: &str| {
        set(cluster, ConfigResourceType::ClientMetrics, name, "metrics", "*")
    };
    let cluster = &mut Cluster::new();
    assert_eq!(subscribe(cluster, &"n".repeat(250)), ErrorCode::InvalidConfig);
    for number in 0..metadata::configs::MAX_SUBSCRIPTIONS {
        assert_eq!(subscribe(cluster, &number.to_string()), ErrorCode::None);
    }
    assert_eq!(subscribe(cluster, "one more"), ErrorCode::InvalidConfig);
    assert_eq!(
        set(
            cluster,
            ConfigResourceType::ClientMetrics,
            "0",
            "interval.ms",
            "100"
        ),
        ErrorCode::None
    );
}

#[test]
fn a_lower_min_insync_replicas_empties_the_elr_in_the_same_records() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    let other = cluster.create("u", &[1, 2, 3], &[("min.insync.replicas", "3")]);
    cluster.fence(3);
    cluster.fence(2);
    assert_eq!(cluster.state(tp), (Some(1), vec![1], vec![2]));
    assert_eq!(cluster.state(other), (Some(1), vec![1], vec![2, 3]));
    let lower = || vec![change("min.insync.replicas", ConfigOp::Set, Some("1"))];
    let cluster_wide = vec![resource(ConfigResourceType::Broker, "", lower())];
    assert_eq!(alter(&mut cluster, cluster_wide, false), [ErrorCode::None]);
    assert_eq!(cluster.state(tp), (Some(1), vec![1], vec![]));
    assert_eq!(
        cluster.state(other),
        (Some(1), vec![1], vec![2, 3]),
        "it has its own"
    );
    assert_eq!(alter(&mut cluster, topic("u", lower()), false), [ErrorCode::None]);
    assert_eq!(cluster.state(other), (Some(1), vec![1], vec![]));
}

#[test]
fn enabling_unclean_elections_elects_leaders() {
    let mut cluster = Cluster::with_brokers(&[1, 2], |_| "");
    let tp = cluster.create("t", &[1, 2], &[]);
    cluster.set_isr(tp, &[1]);
    cluster.fence(1);
    assert_eq!(cluster.state(tp), (None, vec![], vec![1]));
    let allow = vec![change(
        "unclean.leader.election.enable",
        ConfigOp::Set,
        Some("true"),
    )];
    assert_eq!(alter(&mut cluster, topic("t", allow), false), [ErrorCode::None]);
    assert_eq!(cluster.state(tp), (Some(2), vec![2], vec![]));
    cluster.fence(2);
    cluster.unfence(1);
    assert_eq!(
        cluster.state(tp),
        (Some(1), vec![1], vec![]),
        "unclean at once from now on"
    );
}

/// Makes another controller active, with this value in its configuration file. Returns the resulting cluster-wide
/// value.
fn takes_over(cluster: &mut Cluster, in_file: Option<&str>) -> Option<String> {
    let file: Vec<_> = in_file
        .map(|value| ("min.insync.replicas", value))
        .into_iter()
        .collect();
    cluster.defaults(&file);
    let outcome = decisions::publish_agreed_defaults(cluster.view());
    cluster.commit(outcome);
    let again = decisions::publish_agreed_defaults(cluster.view());
    assert_eq!(again.records, [], "once is enough");
    let value = cluster
        .image
        .config(&ConfigResource::ClusterDefault, "min.insync.replicas");
    value.map(str::to_owned)
}

#[test]
fn static_min_insync_replicas_is_published_as_the_cluster_default() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    let tp = cluster.create("t", &[1, 2, 3], &[]);
    assert_eq!(takes_over(&mut cluster, Some("3")).as_deref(), Some("3"));
    cluster.fence(3);
    assert_eq!(cluster.state(tp), (Some(1), vec![1, 2], vec![3]));
    assert_eq!(takes_over(&mut cluster, Some("1")).as_deref(), Some("1"));
    assert_eq!(
        cluster.state(tp),
        (Some(1), vec![1, 2], vec![]),
        "3 may be left behind"
    );
    assert_eq!(takes_over(&mut cluster, None), None);
    assert!(cluster.image.configs.is_empty(), "nothing is left of it");
}

#[test]
fn a_dynamic_default_overrides_the_configuration_file() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    let set = |cluster: &mut Cluster, value| {
        let change = change("min.insync.replicas", ConfigOp::Set, Some(value));
        let requested_change = vec![resource(ConfigResourceType::Broker, "", vec![change])];
        assert_eq!(alter(cluster, requested_change, false), [ErrorCode::None]);
    };
    assert_eq!(takes_over(&mut cluster, Some("3")).as_deref(), Some("3"));
    // An operator sets the same value dynamically, so it no longer follows the file.
    set(&mut cluster, "3");
    assert_eq!(takes_over(&mut cluster, None).as_deref(), Some("3"));
    set(&mut cluster, "2");
    assert_eq!(takes_over(&mut cluster, Some("1")).as_deref(), Some("2"));
    assert_eq!(takes_over(&mut cluster, None).as_deref(), Some("2"));
}

#[test]
fn every_way_to_remove_the_dynamic_default_uncovers_the_file() {
    let key = "min.insync.replicas";
    let other = || change("log.retention.ms", ConfigOp::Set, Some("5"));
    let marker = || change("ottla.min.insync.replicas.from.file", ConfigOp::Delete, None);
    let removals = [
        (vec![change(key, ConfigOp::Delete, None)], false),
        (vec![change(key, ConfigOp::Delete, None), marker()], false),
        (vec![other()], true),
        (vec![], true),
    ];
    for (removal, replace_all) in removals {
        for dynamic in [None, Some("1"), Some("3")] {
            let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
            let tp = cluster.create("t", &[1, 2, 3], &[]);
            let defaults = |changes| vec![resource(ConfigResourceType::Broker, "", changes)];
            takes_over(&mut cluster, Some("3"));
            if dynamic.is_some() {
                alter(
                    &mut cluster,
                    defaults(vec![change(key, ConfigOp::Set, dynamic)]),
                    false,
                );
            }
            assert_eq!(
                alter(&mut cluster, defaults(removal.clone()), replace_all),
                [ErrorCode::None]
            );
            assert_eq!(
                cluster.image.config(&ConfigResource::ClusterDefault, key),
                Some("3")
            );
            assert_eq!(decisions::publish_agreed_defaults(cluster.view()).records, []);
            cluster.fence(3);
            assert_eq!(
                cluster.state(tp),
                (Some(1), vec![1, 2], vec![3]),
                "below the minimum"
            );
            // The value follows the file again.
            alter(&mut cluster, defaults(vec![marker()]), false);
            assert_eq!(takes_over(&mut cluster, Some("2")).as_deref(), Some("2"));
        }
    }
}

#[test]
fn a_default_that_an_earlier_version_published_follows_the_file() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3], |_| "");
    cluster.commit_records(vec![metadata::records::config_record(
        &ConfigResource::ClusterDefault,
        "min.insync.replicas",
        Some("3"),
    )]);
    assert_eq!(takes_over(&mut cluster, Some("3")).as_deref(), Some("3"));
    assert_eq!(takes_over(&mut cluster, None), None);
}

#[test]
fn unusual_spellings_are_stored_in_their_usual_form() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    cluster.create("t", &[1], &[("cleanup.policy", "delete,delete")]);
    let unlimited = change("retention.bytes", ConfigOp::Set, Some("-2"));
    assert_eq!(
        alter(&mut cluster, topic("t", vec![unlimited]), false),
        [ErrorCode::None]
    );
    let resource = ConfigResource::Topic("t".parse().expect("valid"));
    let stored = ["cleanup.policy", "retention.bytes"].map(|key| cluster.image.config(&resource, key));
    assert_eq!(stored, [Some("delete"), Some("-1")]);
}

#[test]
fn validate_only_changes_nothing() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    cluster.create("t", &[1], &[]);
    let request = AlterConfigsRequest {
        resources: topic("t", vec![change("retention.ms", ConfigOp::Set, Some("5"))]),
        validate_only: true,
        replace_all: false,
        policy: None,
    };
    let outcome = decisions::alter_configs(cluster.view(), &request);
    assert_eq!(outcome.records, []);
    assert_eq!(code(cluster.commit(outcome)[0].error.as_ref()), ErrorCode::None);
}

#[test]
fn cleaner_threads_need_enough_memory() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let (threads, buffer) = ("log.cleaner.threads", "log.cleaner.dedupe.buffer.size");
    for name in ["", "1"] {
        let mut set = |key: &str, value: &str| {
            let change = change(key, ConfigOp::Set, Some(value));
            alter(
                &mut cluster,
                vec![resource(ConfigResourceType::Broker, name, vec![change])],
                false,
            )
        };
        assert_eq!(set(buffer, "0"), [ErrorCode::InvalidConfig]);
        assert_eq!(set(threads, "128"), [ErrorCode::InvalidConfig]);
        assert_eq!(set(threads, "4"), [ErrorCode::None]);
        assert_eq!(set(buffer, "4194304"), [ErrorCode::InvalidConfig]);
        assert_eq!(set(buffer, "4194308"), [ErrorCode::None]);
        assert_eq!(set(threads, "5"), [ErrorCode::InvalidConfig]);
    }
}

#[test]
fn inconsistent_compaction_lags_are_rejected() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    let (least, limit) = ("min.compaction.lag.ms", "max.compaction.lag.ms");
    cluster.create("t", &[1], &[(least, "100")]);
    let set = |key: &str, value: &str| change(key, ConfigOp::Set, Some(value));
    let delete = |key: &str| change(key, ConfigOp::Delete, None);
    let refused = [ErrorCode::InvalidConfig];
    let done = [ErrorCode::None];
    // The other key is either already set, or changed by the same request.
    assert_eq!(
        alter(&mut cluster, topic("t", vec![set(limit, "99")]), false),
        refused
    );
    assert_eq!(
        alter(&mut cluster, topic("t", vec![set(limit, "100")]), false),
        done
    );
    assert_eq!(
        alter(&mut cluster, topic("t", vec![set(least, "101")]), false),
        refused
    );
    let both = vec![set(least, "201"), set(limit, "200")];
    assert_eq!(alter(&mut cluster, topic("t", both), false), refused);
    let both = vec![set(least, "200"), set(limit, "200")];
    assert_eq!(alter(&mut cluster, topic("t", both), false), done);
    // A deleted key no longer conflicts.
    let instead = vec![delete(limit), set(least, "300")];
    assert_eq!(alter(&mut cluster, topic("t", instead), false), done);
    assert_eq!(alter(&mut cluster, topic("t", vec![set(limit, "5")]), true), done);
    // The default that replaces a deleted key may conflict too.
    assert_eq!(
        alter(&mut cluster, topic("t", vec![set(least, "5")]), false),
        done
    );
    let of_cluster = vec![set("log.cleaner.max.compaction.lag.ms", "4")];
    let of_cluster = vec![resource(ConfigResourceType::Broker, "", of_cluster)];
    assert_eq!(alter(&mut cluster, of_cluster, false), done);
    assert_eq!(
        alter(&mut cluster, topic("t", vec![delete(limit)]), false),
        refused
    );
    let replaced = vec![delete(least), delete(limit)];
    assert_eq!(alter(&mut cluster, topic("t", replaced), false), done);
}

#[test]
fn a_shortened_delay_stays_for_retention_until_its_records_have_expired() {
    let mut cluster = Cluster::with_brokers(&[1], |_| "");
    cluster.create("t", &[1], &[]);
    let name = "t".parse().expect("valid");
    for (stamp_ms, delay, expected) in [
        (0, Some("500"), (0, 0)),
        (1000, Some("50"), (500, 1000)),
        (1001, Some("60"), (500, 1000)),
        (1600, Some("30"), (500, 1600)),
        (2201, None, (30, 2201)),
        (2202, None, (30, 2201)),
    ] {
        let mut configs = vec![change("retention.ms", ConfigOp::Set, Some("100"))];
        configs.extend(delay.map(|delay| change("ottla.delivery.delay.ms", ConfigOp::Set, Some(delay))));
        let request = AlterConfigsRequest {
            resources: topic("t", configs),
            validate_only: false,
            replace_all: true,
            policy: None,
        };
        let outcome = decisions::alter_configs(
            decisions::DecisionContext {
                stamp_ms,
                ..cluster.view()
            },
            &request,
        );
        cluster.commit(outcome);
        let view = cluster.view();
        let previous =
            metadata::configs::TopicSettings::resolve(view.image, &name, view.defaults).previous_delay;
        assert_eq!((previous.delay_ms, previous.until_ms), expected, "at {stamp_ms}");
    }
}
