//! Tests for topic policies: which results they reject, which changes they leave alone, and that no accepted request
//! worsens a violation.

use controller::decisions;
use metadata::ConfigResource;
use metadata::configs::policies::TopicPolicy;
use metadata::configs::{PinnedDefaults, TopicSettings, min_insync_replicas};
use proptest::prelude::*;
use protocol::grpc::v1::{
    AlterConfig, AlterConfigsRequest, AlterConfigsResource, AlterPartitionReassignmentsRequest,
    AlterReassignment, ConfigEntry, ConfigOp, ConfigResourceType, CreatePartitionsRequest,
    CreateTopicsRequest, KafkaError, NewPartitions, NewTopic, PartitionRef, ReplicaAssignment,
};
use protocol::{ErrorCode, TopicName};

use super::cluster::{Cluster, code};

/// The message of a POLICY_VIOLATION.
type Verdict = Result<(), String>;

fn verdict(error: Option<&KafkaError>) -> Verdict {
    match code(error) {
        ErrorCode::None => Ok(()),
        ErrorCode::PolicyViolation => Err(error.expect("has a code").message.clone()),
        other => panic!("{other}: {error:?}"),
    }
}

#[track_caller]
fn assert_rejected(verdict: Verdict, text: &str) {
    let message = verdict.expect_err("the policy rejects it");
    assert!(message.contains(text), "{message}");
}

/// Reads `key=value key=value`.
fn pairs(text: &str) -> impl Iterator<Item = (String, Option<String>)> {
    text.split_whitespace().map(|pair| match pair.split_once('=') {
        Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
        None => (pair.to_owned(), None),
    })
}

fn topic(name: &str, partitions: i32, replication_factor: i32, settings: &str) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: pairs(settings)
            .map(|(key, value)| ConfigEntry { key, value })
            .collect(),
    }
}

fn creation(topics: Vec<NewTopic>) -> CreateTopicsRequest {
    CreateTopicsRequest {
        topics,
        ..CreateTopicsRequest::default()
    }
}

struct Tenants(Cluster);

impl Tenants {
    fn new() -> Self {
        let cluster = Cluster::with_brokers(&[1, 2, 3, 4], |_| "");
        Self(cluster)
    }

    /// `op` is `None` for the legacy call, which replaces all keys.
    fn alter(
        &mut self,
        kind: ConfigResourceType,
        name: &str,
        op: Option<ConfigOp>,
        settings: &str,
    ) -> KafkaError {
        let configs = pairs(settings).map(|(key, value)| AlterConfig {
            key,
            op: op.unwrap_or(ConfigOp::Set).into(),
            value,
        });
        let request = AlterConfigsRequest {
            resources: vec![AlterConfigsResource {
                resource_type: kind.into(),
                resource_name: name.to_owned(),
                configs: configs.collect(),
            }],
            replace_all: op.is_none(),
            ..AlterConfigsRequest::default()
        };
        let outcome = decisions::alter_configs(self.0.view(), &request);
        self.0
            .commit(outcome)
            .remove(0)
            .error
            .expect("every reply has one")
    }

    fn policy(&mut self, prefix: &str, keys: &str) {
        let error = self.alter(ConfigResourceType::TopicPolicy, prefix, None, keys);
        assert_eq!(error, KafkaError::default());
    }

    fn configure(&mut self, name: &str, op: Option<ConfigOp>, settings: &str) -> Verdict {
        verdict(Some(&self.alter(ConfigResourceType::Topic, name, op, settings)))
    }

    fn set(&mut self, name: &str, settings: &str) -> Verdict {
        self.configure(name, Some(ConfigOp::Set), settings)
    }

    fn send(&mut self, request: &CreateTopicsRequest) -> Vec<Verdict> {
        let created = self.0.create_with(request);
        created
            .iter()
            .map(|topic| verdict(topic.error.as_ref()))
            .collect()
    }

    fn create(&mut self, topic: NewTopic) -> Verdict {
        self.send(&creation(vec![topic])).remove(0)
    }

    fn grow(&mut self, name: &str, count: i32) -> Verdict {
        let request = CreatePartitionsRequest {
            topics: vec![NewPartitions {
                name: name.to_owned(),
                count,
                assignments: Vec::new(),
            }],
            ..CreatePartitionsRequest::default()
        };
        let outcome = decisions::create_partitions(self.0.view(), &request, 1);
        verdict(self.0.commit(outcome)[0].error.as_ref())
    }

    /// Changes the replication factor of the topic's first partition.
    fn resize(&mut self, name: &str, replication_factor: i32) -> Verdict {
        let request = AlterPartitionReassignmentsRequest {
            partitions: vec![AlterReassignment {
                partition: Some(PartitionRef {
                    topic_id: self.0.image.topic_ids[name].to_vec().into(),
                    ..PartitionRef::default()
                }),
                replication_factor,
                ..AlterReassignment::default()
            }],
            allow_replication_factor_change: true,
        };
        let outcome = decisions::alter_reassignments(self.0.view(), &request, 1);
        verdict(self.0.commit(outcome).first())
    }

    fn own_setting(&self, name: &str, key: &str) -> Option<&str> {
        let topic = ConfigResource::Topic(name.parse().expect("valid"));
        self.0.image.config(&topic, key)
    }

    /// The number of partitions, and the first one's number of replicas.
    fn shape(&self, name: &str) -> (usize, usize) {
        let partitions = &self.0.image.topic(name).expect("exists").partitions;
        let first = partitions.values().next().expect("has one");
        (partitions.len(), first.target().len())
    }
}

#[test]
fn two_tenants_have_different_limits() {
    let mut tenants = Tenants::new();
    tenants.policy("a.", "topic.partitions.max=2");
    tenants.policy("b.", "topic.partitions.min=3");
    assert_rejected(
        tenants.create(topic("a.x", 3, 1, "")),
        "topic.partitions.max is 2",
    );
    assert_rejected(
        tenants.create(topic("b.x", 2, 1, "")),
        "topic.partitions.min is 3",
    );
    for (name, partitions) in [("a.x", 2), ("b.x", 3), ("c.x", 9)] {
        assert_eq!(tenants.create(topic(name, partitions, 1, "")), Ok(()));
    }
    assert_rejected(tenants.grow("a.x", 3), "the number of partitions is 3");
}

#[test]
fn a_framework_that_asks_for_one_replica_is_told_all_that_it_must_set() {
    let mut tenants = Tenants::new();
    tenants.policy("a.", "replication.factor.min=3 max.retention.ms=1000");
    let expected = "topic a.x would violate a topic policy: max.retention.ms is 1000 (1s) for the prefix \"a.\", but \
                    retention.ms is -1 (unlimited), so set it to at most 1000 (1s); replication.factor.min is 3 for the prefix \
                    \"a.\", but the replication factor is 1, so set it to at least 3";
    assert_eq!(
        tenants.create(topic("a.x", 1, 1, "retention.ms=-1")),
        Err(expected.to_owned())
    );
    assert_eq!(tenants.create(topic("a.x", 1, 3, "retention.ms=1000")), Ok(()));
}

#[test]
fn defaults_and_explicit_assignments_are_checked_like_stated_numbers() {
    let mut tenants = Tenants::new();
    tenants.policy("", "replication.factor.min=2 topic.partitions.max=1");
    let assigned = |partitions: i32, brokers: &[i32]| NewTopic {
        assignments: (0..partitions)
            .map(|partition| ReplicaAssignment {
                partition,
                brokers: brokers.to_vec(),
            })
            .collect(),
        ..topic("t", -1, -1, "")
    };
    tenants.policy("wide.", "replication.factor.min=4");
    assert_rejected(
        tenants.create(topic("wide.t", -1, -1, "")),
        "the replication factor is 3",
    );
    assert_rejected(tenants.create(assigned(1, &[1])), "the replication factor is 1");
    assert_rejected(
        tenants.create(assigned(2, &[1, 2])),
        "the number of partitions is 2",
    );
    assert_eq!(tenants.create(assigned(1, &[1, 2])), Ok(()));
    assert_rejected(tenants.resize("t", 1), "the replication factor is 1");
    assert_eq!(tenants.resize("t", 3), Ok(()));
}

#[test]
fn defaults_fill_in_only_what_a_client_has_left_open() {
    let mut tenants = Tenants::new();
    tenants.policy(
        "",
        "topic.partitions.default=4 replication.factor.default=2 default.retention.ms=5",
    );
    assert_eq!(tenants.create(topic("open", -1, -1, "")), Ok(()));
    assert_eq!(tenants.create(topic("stated", 1, 3, "retention.ms=6")), Ok(()));
    // These counts are a broker's defaults.
    let automatic = CreateTopicsRequest {
        auto_create: true,
        ..creation(vec![topic("automatic", 1, 1, "")])
    };
    assert_eq!(tenants.send(&automatic), [Ok(())]);
    let found = ["open", "stated", "automatic"]
        .map(|name| (tenants.shape(name), tenants.own_setting(name, "retention.ms")));
    assert_eq!(
        found,
        [((4, 2), Some("5")), ((1, 3), Some("6")), ((4, 2), Some("5"))]
    );
}

#[test]
fn a_removed_key_returns_to_the_policys_default_until_that_is_released() {
    const KEY: &str = "retention.ms";
    let mut tenants = Tenants::new();
    tenants.policy("", "default.retention.ms=5");
    assert_eq!(tenants.create(topic("open", 1, 1, "")), Ok(()));
    assert_eq!(tenants.create(topic("stated", 1, 1, "retention.ms=6")), Ok(()));
    tenants.policy("", "default.retention.ms=8");
    // The value, and whether it is the default.
    let state = |tenants: &Tenants, name: &str| {
        let value = tenants.own_setting(name, KEY)?;
        let pinned = PinnedDefaults::of(
            &tenants.0.image,
            &ConfigResource::Topic(name.parse().expect("valid")),
        );
        Some((
            value.parse::<i64>().expect("a number"),
            pinned.contains(KEY, value),
        ))
    };
    for name in ["open", "stated"] {
        for (op, settings, expected) in [
            (None, "segment.ms=60000", (5, true)),
            (Some(ConfigOp::Delete), KEY, (5, true)),
            (Some(ConfigOp::Set), "retention.ms=7", (7, false)),
            (Some(ConfigOp::Delete), KEY, (5, true)),
            // A tool that declares the default's value must find its setting.
            (None, "retention.ms=5", (5, false)),
            (None, "", (5, true)),
        ] {
            assert_eq!(tenants.configure(name, op, settings), Ok(()));
            assert_eq!(state(&tenants, name), Some(expected), "{name}: {op:?} {settings}");
        }
        let released = tenants.configure(name, Some(ConfigOp::Delete), "retention.ms ottla.pinned.defaults");
        assert_eq!((released, state(&tenants, name)), (Ok(()), None));
    }
    assert_eq!(
        tenants.set("open", "retention.ms=7 ottla.pinned.defaults=retention.ms=soon"),
        Ok(())
    );
    let error = tenants.alter(ConfigResourceType::Topic, "open", Some(ConfigOp::Delete), KEY);
    assert_eq!(code(Some(&error)), ErrorCode::InvalidConfig);
}

#[test]
fn every_way_to_alter_settings_gets_the_same_verdict_for_the_same_result() {
    let mut tenants = Tenants::new();
    tenants.policy("", "max.retention.bytes=9 allowed.cleanup.policy=delete");
    assert_eq!(tenants.create(topic("t", 1, 1, "retention.bytes=5")), Ok(()));
    let unlimited = tenants.set("t", "retention.bytes=-1");
    assert_rejected(unlimited.clone(), "retention.bytes is -1 (unlimited)");
    assert_eq!(
        tenants.configure("t", Some(ConfigOp::Delete), "retention.bytes"),
        unlimited
    );
    assert_eq!(tenants.configure("t", None, "segment.ms=60000"), unlimited);
    let compacted = tenants.set("t", "cleanup.policy=delete,compact");
    assert_rejected(compacted.clone(), "allowed.cleanup.policy is delete");
    assert_eq!(
        tenants.configure("t", Some(ConfigOp::Append), "cleanup.policy=compact"),
        compacted
    );
    let keeps_all = tenants.configure("t", Some(ConfigOp::Subtract), "cleanup.policy=delete");
    assert_rejected(
        keeps_all,
        "retention.bytes is -1 (unlimited), because cleanup.policy is empty",
    );
    assert_eq!(tenants.configure("t", None, "retention.bytes=9"), Ok(()));
}

#[test]
fn the_value_that_takes_effect_is_checked() {
    let mut tenants = Tenants::new();
    tenants.policy("a.", "min.min.insync.replicas=2");
    let capped = tenants.create(topic("a.x", 1, 1, "min.insync.replicas=2"));
    assert_rejected(
        capped,
        "min.insync.replicas is 1, because the replication factor limits it",
    );
    assert_eq!(tenants.create(topic("a.x", 1, 3, "")), Ok(()));
    assert_rejected(tenants.resize("a.x", 2), "min.insync.replicas is 1");
    tenants.policy("b.", "max.local.retention.ms=5");
    assert_rejected(
        tenants.create(topic("b.x", 1, 1, "local.retention.ms=5")),
        "not tiered",
    );
    tenants.policy("c.", "allowed.unclean.leader.election.enable=False");
    assert_eq!(
        tenants.create(topic("c.x", 1, 1, "unclean.leader.election.enable=FALSE")),
        Ok(())
    );
    assert_rejected(
        tenants.set("c.x", "unclean.leader.election.enable=true"),
        "an allowed value",
    );
}

#[test]
fn a_longer_prefix_decides_the_settings_and_every_prefix_limits_the_total() {
    let mut tenants = Tenants::new();
    tenants.policy("a.", "max.retention.ms=1000 partitions.max=3");
    tenants.policy("a.streams.", "partitions.max=9");
    assert_eq!(
        tenants.create(topic("a.streams.secret", 2, 1, "retention.ms=-1")),
        Ok(())
    );
    let message = tenants
        .create(topic("a.streams.y", 2, 1, ""))
        .expect_err("too many");
    assert!(message.contains("partitions.max is 3 for the prefix \"a.\", but its topics would have 4"));
    assert!(!message.contains("secret"));
    assert_rejected(tenants.grow("a.streams.secret", 4), "add at most 1");
}

#[test]
fn bounds_on_retention_skip_topics_that_are_only_compacted() {
    let mut tenants = Tenants::new();
    tenants.policy("", "max.retention.ms=1000 max.retention.bytes=1000");
    assert_eq!(
        tenants.create(topic("t", 1, 1, "cleanup.policy=compact retention.ms=-1")),
        Ok(())
    );
    assert_rejected(
        tenants.set("t", "cleanup.policy=compact,delete"),
        "max.retention.ms",
    );
}

#[test]
fn topics_of_one_request_and_of_uncommitted_requests_count_together() {
    let mut tenants = Tenants::new();
    tenants.policy("a.", "partitions.max=5");
    let mut request = creation(vec![
        topic("a.x", 3, 1, ""),
        topic("a.y", 3, 1, ""),
        topic("a.z", 2, 1, ""),
    ]);
    request.validate_only = true;
    let dry_run = tenants.send(&request);
    assert_eq!(
        dry_run.iter().map(Result::is_ok).collect::<Vec<_>>(),
        [true, false, true]
    );
    request.validate_only = false;
    let in_flight = decisions::create_topics(tenants.0.view(), &request, 1, &mut protocol::TopicId::random);
    let verdicts: Vec<_> = in_flight
        .reply
        .iter()
        .map(|topic| verdict(topic.error.as_ref()))
        .collect();
    assert_eq!(verdicts, dry_run);
    tenants.0.image = tenants.0.image.speculate(&in_flight.records).expect("fits");
    assert_rejected(tenants.create(topic("a.w", 1, 1, "")), "would have 6 partitions");
}

#[test]
fn an_existing_violation_may_stay_or_shrink() {
    let mut tenants = Tenants::new();
    assert_eq!(tenants.create(topic("t", 4, 1, "retention.ms=5000")), Ok(()));
    let before = tenants.0.image.topics.clone();
    tenants.policy(
        "",
        "partitions.max=2 replication.factor.min=3 max.retention.ms=1000 default.segment.ms=60000",
    );
    assert_eq!(
        (&tenants.0.image.topics, tenants.own_setting("t", "segment.ms")),
        (&before, None)
    );
    assert_eq!(tenants.set("t", "segment.ms=70000"), Ok(()));
    assert_eq!(tenants.set("t", "retention.ms=4000"), Ok(()));
    assert_rejected(tenants.set("t", "retention.ms=4001"), "max.retention.ms");
    assert_eq!(tenants.resize("t", 2), Ok(()));
    assert_rejected(tenants.resize("t", 1), "replication.factor.min");
    assert_rejected(tenants.grow("t", 5), "partitions.max");
}

#[test]
fn internal_topics_and_restores_are_exempt() {
    let mut tenants = Tenants::new();
    tenants.policy(
        "",
        "partitions.max=1 replication.factor.min=2 default.retention.ms=5",
    );
    for name in ["__consumer_offsets", "__transaction_state", "_schemas"] {
        assert_eq!(tenants.create(topic(name, 1, 1, "")), Ok(()));
        assert_eq!(tenants.own_setting(name, "retention.ms"), None);
    }
    assert_eq!(tenants.create(topic("counted", 1, 2, "")), Ok(()));
    let restore = CreateTopicsRequest {
        is_restore: true,
        ..creation(vec![topic("restored", 9, 1, "")])
    };
    assert_eq!(tenants.send(&restore), [Ok(())]);
    assert_eq!(tenants.own_setting("restored", "retention.ms"), None);
    let audit = tenants.alter(
        ConfigResourceType::Broker,
        "",
        Some(ConfigOp::Set),
        "ottla.audit.topic.enable=true",
    );
    assert_eq!((audit, tenants.0.image.topics.len()), (KafkaError::default(), 6));
}

#[test]
fn a_policy_with_a_mistake_is_rejected_with_advice() {
    let mut tenants = Tenants::new();
    for (keys, advice) in [
        ("max.retension.ms=1", "did you mean max.retention.ms?"),
        ("min.insync.replicas=2", "write min.min.insync.replicas"),
        ("default.replication.factor=3", "replication.factor.default"),
        ("max.cleanup.policy=delete", "allowed.cleanup.policy"),
        (
            "allowed.cleanup.policy=remove",
            "must be a list of compact, delete",
        ),
        ("default.ottla.pinned.defaults=x", "unknown configuration key"),
        ("replication.factor.min=0", "at least 1"),
        ("max.local.retention.ms=-2", "give a number"),
        ("max.retention.ms=5 default.retention.ms=-1", "contradicts itself"),
        ("min.retention.ms=6 max.retention.ms=5", "contradicts itself"),
        (
            "allowed.compression.type=lz4,zstd default.compression.type=gzip",
            "contradicts itself",
        ),
        (
            "partitions.max=2 topic.partitions.default=3",
            "contradicts itself",
        ),
    ] {
        let error = tenants.alter(ConfigResourceType::TopicPolicy, "a.", None, keys);
        assert_eq!(code(Some(&error)), ErrorCode::InvalidConfig, "{keys}");
        assert!(error.message.contains(advice), "{keys}: {}", error.message);
    }
}

const PREFIXES: [&str; 5] = ["", "a", "a.", "a.b", "b"];
const NAMES: [&str; 6] = ["a", "a.a", "a.b", "a.bc", "ac", "c"];

/// A policy in the form in which the test judges the image by itself.
#[derive(Clone, Debug)]
struct Limits {
    total: usize,
    least_replicas: usize,
    least_in_sync: usize,
    most_retention_ms: u128,
}

#[derive(Clone, Debug)]
enum Step {
    Policy(usize, Limits),
    Create(Vec<(usize, i32, i32, &'static str)>),
    Grow(usize, i32),
    Configure(usize, Option<ConfigOp>, &'static str),
    Resize(usize, i32),
}

fn steps() -> impl Strategy<Value = Step> {
    let settings = || {
        proptest::sample::select(vec![
            "retention.ms=-1",
            "retention.ms=5",
            "retention.ms=15",
            "retention.ms=25 min.insync.replicas=2",
            "retention.ms=5 min.insync.replicas=3",
            "min.insync.replicas=1",
            "cleanup.policy=compact",
            "cleanup.policy=compact,delete",
            "cleanup.policy=",
        ])
    };
    let limits = (0..12_usize, 1..4_usize, 1..3_usize, 1..30_u128).prop_map(
        |(total, least_replicas, least_in_sync, most_retention_ms)| Limits {
            total,
            least_replicas,
            least_in_sync,
            most_retention_ms,
        },
    );
    let ops = proptest::sample::select(vec![None, Some(ConfigOp::Set), Some(ConfigOp::Delete)]);
    let name = || 0..NAMES.len();
    prop_oneof![
        1 => (0..PREFIXES.len(), limits).prop_map(|(prefix, limits)| Step::Policy(prefix, limits)),
        3 => proptest::collection::vec((name(), 1..4, 1..5, settings()), 1..4).prop_map(Step::Create),
        1 => (name(), 1..3).prop_map(|(name, more)| Step::Grow(name, more)),
        3 => (name(), ops, settings()).prop_map(|(name, op, settings)| Step::Configure(name, op, settings)),
        2 => (name(), 1..5).prop_map(|(name, factor)| Step::Resize(name, factor)),
    ]
}

/// How far the image is outside each limit: the totals, and the bounds of each topic's first partition.
fn excesses(cluster: &Cluster, policies: &[Option<Limits>]) -> Vec<u128> {
    let image = &cluster.image;
    let mut found = Vec::new();
    for (prefix, limits) in PREFIXES.iter().zip(policies) {
        let topics = image
            .topics
            .values()
            .filter(|topic| topic.name.as_str().starts_with(prefix));
        let total: usize = topics.map(|topic| topic.partitions.len()).sum();
        found.push(
            limits
                .as_ref()
                .map_or(0, |limits| total.saturating_sub(limits.total)) as u128,
        );
    }
    for name in NAMES {
        let mut matching = PREFIXES
            .iter()
            .zip(policies)
            .filter(|(prefix, _)| name.starts_with(**prefix));
        let limits = matching
            .rfind(|(_, limits)| limits.is_some())
            .and_then(|(_, limits)| limits.as_ref());
        let (Some(limits), Some(topic)) = (limits, image.topic(name)) else {
            found.extend([0; 3]);
            continue;
        };
        let mut settled = (**topic.partitions.values().next().expect("has one")).clone();
        (settled.replicas, settled.adding, settled.removing) = (settled.target(), Vec::new(), Vec::new());
        let settings = TopicSettings::resolve(image, &topic.name, &cluster.defaults);
        let retention_ms = match (settings.cleanup_policy.delete, settings.cleanup_policy.compact) {
            (true, _) => settings
                .retention
                .map_or(u128::MAX, |retention| retention.as_millis()),
            (false, true) => 0,
            (false, false) => u128::MAX,
        };
        let in_sync = min_insync_replicas(image, &topic.name, &settled);
        found.extend([
            limits.least_replicas.saturating_sub(settled.replicas.len()) as u128,
            limits.least_in_sync.saturating_sub(in_sync) as u128,
            retention_ms.saturating_sub(limits.most_retention_ms),
        ]);
    }
    found
}

impl Tenants {
    fn request(&mut self, step: &Step) {
        let exists = |name: usize| self.0.image.topic(NAMES[name]).is_some();
        match *step {
            Step::Create(ref topics) => {
                let topics = topics.iter();
                let topics = topics.map(|&(name, partitions, factor, settings)| {
                    topic(NAMES[name], partitions, factor, settings)
                });
                self.0.create_with(&creation(topics.collect()));
            }
            Step::Grow(name, more) if exists(name) => {
                drop(self.grow(NAMES[name], self.shape(NAMES[name]).0 as i32 + more));
            }
            Step::Configure(name, op, settings) if exists(name) => {
                drop(self.configure(NAMES[name], op, settings));
            }
            Step::Resize(name, factor) if exists(name) => drop(self.resize(NAMES[name], factor)),
            _ => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]

    #[test]
    fn no_accepted_request_worsens_a_violation(steps in proptest::collection::vec(steps(), 1..30)) {
        let (mut tenants, mut policies) = (Tenants::new(), vec![None; PREFIXES.len()]);
        for step in steps {
            if let Step::Policy(prefix, limits) = step {
                let Limits { total, least_replicas, least_in_sync, most_retention_ms } = &limits;
                let keys = format!(
                    "partitions.max={total} replication.factor.min={least_replicas} \
                     min.min.insync.replicas={least_in_sync} max.retention.ms={most_retention_ms}"
                );
                tenants.policy(PREFIXES[prefix], &keys);
                policies[prefix] = Some(limits);
                continue;
            }
            let before = excesses(&tenants.0, &policies);
            tenants.request(&step);
            let after = excesses(&tenants.0, &policies);
            prop_assert!(before.iter().zip(&after).all(|(before, after)| after <= before), "{step:?}: {before:?} {after:?}");
        }
    }

    #[test]
    fn exactly_the_prefixes_of_a_name_match(prefixes in proptest::collection::btree_set("[ab]{0,4}", 0..12), name in "[ab]{1,5}") {
        let mut tenants = Tenants::new();
        for prefix in &prefixes {
            tenants.policy(prefix, "partitions.max=1");
        }
        let matching = TopicPolicy::matching(&tenants.0.image, &TopicName::new(&name).expect("valid"));
        let expected = prefixes.iter().rev().map(String::as_str).filter(|prefix| name.starts_with(prefix));
        prop_assert!(matching.iter().map(|policy| policy.prefix).eq(expected));
    }
}
