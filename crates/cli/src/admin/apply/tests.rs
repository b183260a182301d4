use std::path::Path;

use security::scram::ScramMechanism;

use super::desired::DesiredState;
use super::document::parse;
use super::plan::{Action, Change, CurrentState, CurrentTopic, ResourceKind, changes, check_prunable};
use crate::admin::OutputFormat;

fn plan(
    yaml: impl AsRef<[u8]>,
    current: &CurrentState,
    prune: &[ResourceKind],
) -> Result<Vec<Change>, String> {
    let mut problems = Vec::new();
    let documents = parse(Path::new("f"), yaml.as_ref()).map_err(|error| error.to_string())?;
    let desired = DesiredState::of(documents, false, &mut problems);
    check_prunable(&desired, &prune.iter().copied().collect(), &mut problems);
    let changes = changes(&desired, current, &prune.iter().copied().collect(), &mut problems);
    if problems.is_empty() {
        Ok(changes)
    } else {
        Err(problems.join("\n"))
    }
}

fn rows(yaml: impl AsRef<[u8]>, current: &CurrentState, prune: &[ResourceKind]) -> Vec<String> {
    let changes = plan(yaml, current, prune).expect("a valid file");
    changes
        .iter()
        .flat_map(|change| change.rows(OutputFormat::Json))
        .map(|row| row.join(" ").trim().to_owned())
        .collect()
}

fn cluster() -> CurrentState {
    let topic = || CurrentTopic {
        partitions: 2,
        replication_factors: [1].into(),
        configs: [("retention.ms".to_owned(), "-1".to_owned())].into(),
        ..CurrentTopic::default()
    };
    CurrentState {
        topics: ["orders", "old", "_schemas"]
            .map(|name| (name.to_owned(), topic()))
            .into(),
        users: ["admin", "app"]
            .map(|name| (name.to_owned(), vec![(ScramMechanism::Sha256, 8192)]))
            .into(),
        caller: Some("admin".to_owned()),
        ..CurrentState::default()
    }
}

#[test]
fn only_the_requested_kinds_are_deleted() {
    let yaml = "topics: [{name: orders}]\nusers: []\n";
    assert_eq!(rows(yaml, &cluster(), &[]), [""; 0]);
    assert_eq!(
        rows(yaml, &cluster(), &[ResourceKind::Topics]),
        ["delete topic old with all its records"]
    );
    assert_eq!(
        rows(yaml, &cluster(), &[ResourceKind::Configs]),
        ["change topic orders retention.ms: -1 -> default"]
    );
    assert_eq!(
        rows(yaml, &cluster(), &[ResourceKind::Users]),
        ["delete user app"]
    );
}

#[test]
fn one_partition_with_too_few_replicas_is_a_difference() {
    let mut current = cluster();
    current
        .topics
        .get_mut("orders")
        .expect("a topic")
        .replication_factors = [1, 3].into();
    assert_eq!(
        rows("topics: [{name: orders, replicationFactor: 3}]", &current, &[]),
        ["change topic orders replicationFactor: 1 -> 3"]
    );
}

#[test]
fn removing_replicas_or_users_needs_confirmation() {
    let mut current = cluster();
    current
        .topics
        .get_mut("orders")
        .expect("a topic")
        .replication_factors = [1, 3].into();
    let asks =
        |yaml: &str, prune: &[ResourceKind]| plan(yaml, &current, prune).expect(yaml)[0].needs_confirmation();
    assert!(asks("topics: [{name: orders, replicationFactor: 2}]", &[]));
    assert!(!asks("topics: [{name: orders, replicationFactor: 3}]", &[]));
    assert!(asks("users: []", &[ResourceKind::Users]));
}

#[test]
fn a_missing_list_deletes_nothing() {
    for yaml in ["users: []", "topics:\n", "kind: List\nitems: []"] {
        let error = plan(yaml, &cluster(), &[ResourceKind::Topics]).expect_err(yaml);
        assert!(error.contains("the files have no topics"), "{error}");
    }
}

#[test]
fn errors_name_their_lines() {
    let acl = "acls:\n- principal: User:a\n  resourceType: cluster\n";
    for (yaml, expected) in [
        ("topics:\n- name: a\n  partitons: 2\n", "line 3"),
        ("topics:\n- name: a\n  name: b\n", "line 3"),
        (
            "topics:\n- name: a.b\n- name: a_b\n",
            "f:3: topic \"a_b\" is already declared as \"a.b\" at f:2",
        ),
        (
            "topics:\n- {name: orders, partitions: 1}\n",
            "f:2: topic \"orders\" has 2 partitions",
        ),
        (
            "topics: []\n---\nusers:\n- name: new\n",
            "f:4: user \"new\" has no SCRAM-SHA-512 password",
        ),
        (
            &format!("{acl}  operations: [reed]\n"),
            "f:2: unknown operation \"reed\"",
        ),
        (&format!("{acl}  host:\n  operations: [all]\n"), "line 4"),
        ("kind: Kafka\n", "f:1: unknown kind Kafka"),
    ] {
        let error = plan(yaml, &cluster(), &[]).expect_err(yaml);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn encodings_and_spellings_do_not_change_values() {
    let yaml = "\u{feff}---\r\ntopics:\r\n- name: 007\r\n  config: {a: 6.048e+08, b: [compact, delete], c: 9223372036854775807}\r\n---\r\n";
    let utf16: Vec<u8> = yaml.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [yaml.as_bytes(), &utf16] {
        assert_eq!(
            rows(bytes, &cluster(), &[]),
            ["create topic 007 a=604800000, b=compact,delete, c=9223372036854775807"]
        );
    }
}

#[test]
fn strimzi_resources_keep_their_meaning() {
    let yaml = "
kind: List
items:
- {kind: KafkaTopic, metadata: {name: x}, spec: {topicName: orders, replicas: 2}, status: {}}
- {kind: KafkaTopic, metadata: {name: old, annotations: {strimzi.io/managed: 'False'}}, spec: {partitions: 9}}
- {kind: KafkaUser, metadata: {name: app}, spec: {authentication: {type: scram-sha-512}}}
- {kind: Secret, metadata: {name: app}, data: {password: cHc=}}
- kind: KafkaUser
  metadata: {name: till}
  spec:
    authentication: {type: tls}
    quotas: {producerByteRate: 1024}
    authorization:
      type: simple
      acls:
      - {resource: {type: topic, name: o, patternType: prefix}, operations: [Read]}
      - {resource: {type: transactionalId, name: t}, operation: Write, type: deny}
";
    let prune = [ResourceKind::Topics];
    let found = rows(yaml, &cluster(), &prune);
    assert_eq!(
        found[..2],
        [
            "change topic orders replicationFactor: 1 -> 2",
            "change quota user CN=till producer_byte_rate: default -> 1024"
        ]
    );
    let changes = plan(yaml, &cluster(), &prune).expect("a valid file");
    let (Action::SetPassword { password, logins, .. }, Action::AddAcls(acls)) =
        (&changes[2].action, &changes[3].action)
    else {
        panic!("{changes:?}");
    };
    assert_eq!(password.expose(), "pw");
    assert_eq!(
        *logins,
        [(ScramMechanism::Sha256, 8192), (ScramMechanism::Sha512, 4096)]
    );
    let acls: Vec<_> = acls
        .iter()
        .map(|acl| format!("{} {} {}", acl.permission, acl.principal, acl.pattern_type))
        .collect();
    assert_eq!(acls, ["DENY User:CN=till LITERAL", "ALLOW User:CN=till PREFIXED"]);
}

#[test]
fn a_key_that_selects_what_an_entry_applies_to_needs_a_value() {
    let quota = "quotas:\n- config: {producer_byte_rate: 1}\n";
    let acl = "acls:\n- operations: [read]\n  principal: User:a\n  resourceType: topic\n  name: t\n";
    let user = "kind: KafkaUser\nmetadata: {name: a}\nspec:\n  authorization:\n    type: simple\n    acls:\n    \
                - operation: Read\n      resource:\n        type: topic\n        name: t\n";
    for start in [
        format!("{quota}  clientId: app\n  user:"),
        format!("{quota}  user: app\n  clientId:"),
        format!("{quota}  user: app\n  ip:"),
        format!("{acl}  patternType:"),
        format!("{acl}  permission:"),
        format!("{user}        patternType:"),
        "kind: KafkaTopic\nmetadata: {name: a}\nspec:\n  topicName:".to_owned(),
    ] {
        assert!(
            parse(Path::new("f"), format!("{start} x\n").as_bytes()).is_ok(),
            "{start}"
        );
        for nothing in ["", " ~", "   ", "    # unset"] {
            let error = plan(format!("{start}{nothing}\n"), &cluster(), &[]).expect_err(&start);
            assert!(
                error.contains(&format!("line {}", start.lines().count())),
                "{error}"
            );
        }
    }
}

#[test]
fn null_means_that_a_key_is_absent_and_a_blank_key_is_named() {
    let quota = |keys| format!(r#"{{"quotas":[{{{keys},"config":{{"producer_byte_rate":1}}}}]}}"#);
    assert_eq!(
        rows(quota(r#""user":"a","clientId":null,"ip":null"#), &cluster(), &[]),
        rows(quota(r#""user":"a""#), &cluster(), &[])
    );
    let error = plan(quota("user: a, clientId:   "), &cluster(), &[]).expect_err("blank");
    assert!(error.contains("give `clientId` a value"), "{error}");
}

#[test]
fn repetition_does_not_multiply_a_long_name() {
    let name = "n".repeat(1 << 20);
    let operations = ["read", "READ"].repeat(100).join(",");
    let repeated = format!(
        "acls: [{{principal: 'User:a', resourceType: topic, name: {name}, operations: [{operations}]}}]"
    );
    assert_eq!(rows(repeated, &cluster(), &[]).len(), 1);

    let rules: Vec<_> = (0..100)
        .map(|topic| format!("{{resource: {{type: topic, name: t{topic}}}, operation: Read}}"))
        .collect();
    let user = format!(
        "kind: KafkaUser\nmetadata: {{name: {name}}}\nspec: {{authorization: {{type: simple, acls: [{}]}}}}",
        rules.join(",")
    );
    let error = plan(user, &cluster(), &[]).expect_err("too large");
    assert!(error.contains("more than 64 MiB"), "{error:.200}");
}

#[test]
fn settings_reach_the_cluster_as_typed() {
    for (key, typed, sent) in [
        ("retention.ms", "7d", "604800000"),
        ("retention.ms", "60.000", "60.000"),
        ("retention.ms", "60000.0", "60000"),
        ("retention.bytes", "10 GiB", "10737418240"),
        ("retention.bytes", "9999999999999999999", "9999999999999999999"),
        ("min.cleanable.dirty.ratio", "&ratio 0.50", "0.50"),
        ("compression.type", "1.10", "1.10"),
        ("compression.type", "0x10", "0x10"),
    ] {
        let yaml = format!(
            "\u{feff}# größe\r\ntopics:\r\n- name: t\r\n  partitions: \"6\"\r\n  config:\r\n    {key}: {typed} # x\r\n"
        );
        assert_eq!(
            rows(yaml, &cluster(), &[]),
            [format!("create topic t partitions=6, {key}={sent}")]
        );
    }
    let yaml = "quotas: [{user: a, config: {producer_byte_rate: 1KiB, request_percentage: '50'}}]
acls: [{principal: 'User:a', resourceType: cluster, operations: describe}]";
    let found = rows(yaml, &cluster(), &[]);
    assert!(
        found[0].ends_with("1024, request_percentage: default -> 50") && found[1].contains("DESCRIBE"),
        "{found:?}"
    );
}

#[test]
fn errors_name_their_keys() {
    for (yaml, expected) in [
        (
            "topics:\n- name: a\n  partitions: six\n",
            "`partitions` needs a whole number",
        ),
        ("# ö\nacls:\n- name: *\n", "in `name`"),
        ("acls:\n- name: *\n", "in quotes"),
        ("acls:\n- name: a\n  host:\n", "`host`"),
        ("topics:\n  name: a\n", "in `topics`"),
        ("topics:\n- name: a\n  config:\n  - a=b\n", "in `config`"),
        (
            "topics:\n- name: a\n  config:\n    retention.ms:\n",
            "retention.ms needs",
        ),
        (
            "topics:\n- name: a\n  config:\n    retention.ms: 3M\n",
            "line 4: retention.ms",
        ),
        (
            "quotas: [{user: a, config: {producer_byte_rate: fast}}]",
            "producer_byte_rate=fast",
        ),
    ] {
        let error = plan(yaml, &cluster(), &[]).expect_err(yaml);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn an_export_matches_its_cluster_whatever_the_names() {
    for name in [
        "plain",
        "null",
        "007",
        "*",
        "a: b #c",
        "x:",
        " \"\\\n\u{1b}\u{85}\u{e0001}ö",
    ] {
        let mut current = cluster();
        current
            .users
            .insert(name.to_owned(), vec![(ScramMechanism::Sha512, 4096)]);
        current.groups.insert(
            name.to_owned(),
            [("ottla.share.retry.backoff.ms".to_owned(), "10000".to_owned())].into(),
        );
        let owner = super::desired::QuotaOwner([Some(name.to_owned()), Some(String::new()), None]);
        current.quotas.insert(
            owner,
            [
                ("producer_byte_rate".to_owned(), 2048.0),
                ("request_percentage".to_owned(), 0.5),
            ]
            .into(),
        );
        let topic = current.topics.get_mut("orders").expect("a topic");
        topic.replication_factors.insert(3);
        topic
            .configs
            .insert("compression.type".to_owned(), name.to_owned());
        let yaml = super::export::lists(&current).map(|(_, text)| text).concat();
        let all = <ResourceKind as clap::ValueEnum>::value_variants();
        assert_eq!(rows(&yaml, &current, all), [""; 0], "{yaml}");
    }
}

#[test]
fn redpandas_keys_match_the_stored_ones() {
    let mut current = cluster();
    let orders = current.topics.get_mut("orders").expect("it exists");
    orders.configs = [("ottla.iceberg.mode".to_owned(), "json".to_owned())].into();
    let file = |keys: &str| format!("topics: [{{name: orders, config: {{{keys}}}}}]");
    assert_eq!(
        rows(
            file("redpanda.iceberg.mode: json"),
            &current,
            &[ResourceKind::Configs]
        ),
        [""; 0]
    );
    let both = file("redpanda.iceberg.mode: json, ottla.iceberg.mode: key_value");
    assert_eq!(rows(both, &current, &[]), [""; 0]);
}

#[test]
fn a_pinned_default_is_not_pruned_but_can_be_changed() {
    let mut current = cluster();
    current.topics.get_mut("orders").expect("it exists").pinned_keys = ["retention.ms".to_owned()].into();
    let prune = [ResourceKind::Configs];
    assert_eq!(
        rows("topics: [{name: orders}, {name: old}]", &current, &prune),
        ["change topic old retention.ms: -1 -> default"]
    );
    assert_eq!(
        rows(
            "topics: [{name: orders, config: {retention.ms: 5}}]",
            &current,
            &prune
        ),
        ["change topic orders retention.ms: -1 -> 5"]
    );
}

#[test]
fn only_the_users_and_acls_that_the_previous_files_listed_are_removed() {
    let state = |yaml: &str| {
        DesiredState::of(
            parse(Path::new("f"), yaml.as_bytes()).expect(yaml),
            true,
            &mut Vec::new(),
        )
    };
    let acl = |user: &str, operations: &str| {
        format!("{{principal: 'User:{user}', resourceType: cluster, operations: [{operations}]}}")
    };
    let mut current = cluster();
    current
        .users
        .insert("other".to_owned(), vec![(ScramMechanism::Sha512, 4096)]);
    let all = [
        acl("app", "describe, alter"),
        acl("other", "describe"),
        acl("node", "cluster_action"),
    ];
    current.acls = state(&format!("acls: [{}]", all.join(", ")))
        .acls
        .into_keys()
        .collect();
    let plan = |previous: &str| {
        let (mut desired, mut problems) = (state(&format!("acls: [{}]", acl("app", "describe"))), Vec::new());
        desired.note_dropped(state(previous));
        (changes(&desired, &current, &[].into(), &mut problems), problems)
    };

    let (changes, problems) = plan(&format!(
        "topics: [{{name: old}}]\nusers: [{{name: app}}, {{name: gone}}]\nacls: [{}]",
        all[0]
    ));
    let rows: Vec<_> = changes
        .iter()
        .flat_map(|change| change.rows(OutputFormat::Json))
        .collect();
    let subjects: Vec<_> = rows.iter().map(|row| row[..3].join(" ")).collect();
    assert_eq!(subjects, ["delete user app", "delete acl User:app"]);
    assert!(rows[1][3].contains("ALTER"), "{rows:?}");
    assert!(problems.is_empty() && !changes.iter().any(Change::needs_confirmation));

    let (_, problems) = plan(&format!("users: [{{name: admin}}]\nacls: [{}]", all[2]));
    assert!(
        problems[0].contains("logs in as") && problems[1].contains("the nodes"),
        "{problems:?}"
    );
}
