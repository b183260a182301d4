//! `ottla apply` with the manual's example, against a real node.

use harness::DevNode;

use super::everyday_commands::{command, fail, run, succeed};

#[test]
fn a_file_is_validated_applied_and_pruned() {
    let node = DevNode::start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ]);
    let apply = |flags: &str| {
        let mut apply = command(&node, format!("apply -f - {flags}").trim());
        apply.env("SHOP_PASSWORD", "secret");
        apply
    };
    let listed = || {
        let kinds = [
            ("topics", "orders"),
            ("users", "shop"),
            ("acls", "shop"),
            ("quotas", "1048576"),
        ];
        kinds.map(|(kind, name)| succeed(command(&node, &format!("{kind} list")), "").contains(name))
    };
    let manual = include_str!("../../../../docs/declarative-configuration.md");
    let yaml = manual
        .split("```")
        .nth(1)
        .unwrap()
        .strip_prefix("yaml\n")
        .unwrap();

    let errors = fail(
        apply(""),
        &yaml
            .replace("retention", "retension")
            .replace("producer_", "writer_"),
    );
    assert!(
        errors.contains("-:5: orders") && errors.contains("-:15: user shop"),
        "{errors}"
    );
    assert_eq!(succeed(apply("--dry-run"), yaml).matches("create").count(), 4);
    assert_eq!(listed(), [false; 4]);
    succeed(apply(""), yaml);
    assert_eq!(listed(), [true; 4]);

    let check = |yaml: &str| {
        let checked = run(
            command(
                &node,
                "apply -f - --check --prune topics,configs,users,acls,quotas",
            ),
            yaml,
        );
        checked.status.code().unwrap()
    };
    let exported = succeed(command(&node, "apply --export"), "");
    assert!(exported.contains("retention.ms: 7d"), "{exported}");
    assert_eq!([check(yaml), check(&exported), check("topics: 1")], [0, 0, 1]);
    for (old, new) in [
        ("7d", "1d"),
        (": 6", ": 5"),
        ("name: shop", "name: till"),
        ("read, write", "read"),
    ] {
        assert_eq!(check(&yaml.replace(old, new)), 3, "{new}");
    }
    let partial = run(
        command(&node, "apply -f - --check"),
        "{topics: [{name: orders}], acls: []}",
    );
    assert_eq!(partial.status.code(), Some(3), "an undeclared retention.ms");
    assert!(
        String::from_utf8_lossy(&partial.stderr).contains("acls that only the cluster has: 2"),
        "{partial:?}"
    );
    let directory = tempfile::tempdir().unwrap();
    let with_directory =
        |flags: &str| command(&node, &format!("apply {flags} {}", directory.path().display()));
    succeed(with_directory("--export"), "");
    succeed(with_directory("--check --prune topics,users,acls,quotas -f"), "");
    assert!(fail(with_directory("--export"), "").contains("--yes"));

    let changed = yaml
        .replace(": 6", ": 7")
        .replace("7d", "8d")
        .replace("passwordEnv", "#");
    let output = succeed(apply(""), &changed);
    assert!(
        output.contains("partitions: 6 -> 7") && output.contains("7d -> 8d"),
        "{output}"
    );
    let prune = "--prune topics,configs,users,acls,quotas";
    assert_eq!(succeed(apply(prune), &changed), "the cluster matches the files\n");

    let empty = "{topics: [], users: [], acls: [], quotas: []}";
    succeed(apply(""), empty);
    assert!(fail(apply(prune), empty).contains("--yes"));
    assert_eq!(listed(), [true; 4]);
    succeed(apply(&format!("{prune} --yes")), empty);
    assert_eq!(listed(), [false; 4]);

    let guarded = "
topics: [{name: a}, {name: kept, config: {ottla.deletion.protection: true}}]
acls: [{principal: 'User:CN=ci', resourceType: cluster, operations: [alter]}]";
    succeed(apply(""), guarded);
    let errors = fail(apply(&format!("{prune} --yes")), empty);
    assert!(
        errors.contains("\"kept\" is protected") && errors.contains("depend on ALLOW User:CN=ci"),
        "{errors}"
    );
    let bare = "topics: [{name: a, replicationFactor: 1}, {name: kept}]";
    assert_eq!(
        succeed(apply("--prune configs"), bare),
        "the cluster matches the files\n"
    );
}

#[test]
fn an_export_has_only_the_replication_factors_that_somebody_chose() {
    let node = DevNode::start(&[]);
    let topics = "topics:
  - name: chosen
    partitions: 1
    replicationFactor: 1
  - name: default
    partitions: 1
";
    succeed(command(&node, "apply -f -"), topics);
    let exported = succeed(command(&node, "apply --export"), "");
    assert!(exported.starts_with(&format!("{topics}users:")), "{exported}");
}

#[test]
fn the_settings_of_groups_without_members_are_applied_exported_and_pruned() {
    let node = DevNode::start(&[]);
    let apply = |flags: &str| command(&node, format!("apply -f - {flags}").trim());
    let export = || succeed(command(&node, "apply --export"), "");
    let yaml = "groups:
  - name: billing
    config:
      consumer.session.timeout.ms: 50s
  - name: workers
    config:
      errors.deadletterqueue.copy.record.enable: true
      errors.deadletterqueue.topic.name: dlq.jobs
      ottla.share.retry.backoff.ms: 10s
";
    assert!(fail(apply(""), &yaml.replace("topic.name", "topic")).contains("-:5: workers"));
    assert!(!export().contains("groups"));
    succeed(apply(""), yaml);
    assert!(export().contains(yaml), "{}", export());
    succeed(apply("--check --prune groups"), &export());

    let bare = "groups: [{name: workers}]";
    assert_eq!(run(apply("--check"), bare).status.code(), Some(3));
    succeed(apply(""), bare);
    succeed(apply("--prune configs --yes"), "topics: []");
    assert!(fail(apply("--prune groups"), bare).contains("--yes"));
    assert!(export().contains(yaml));
    succeed(apply("--prune groups --yes"), bare);
    assert_eq!(
        ["billing", "workers"].map(|name| export().contains(name)),
        [false, true]
    );
    succeed(apply("--prune configs --yes"), bare);
    assert!(!export().contains("groups"));
}
